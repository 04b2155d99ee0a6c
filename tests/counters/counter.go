// Increments a key for ever with go-redis's default settings. Arguments and output: see tests/tests/client_restarts/counter.rs.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	// Version 9, under its path in Debian's package.
	"github.com/redis/go-redis"
)

func main() {
	library, address := os.Args[1], net.JoinHostPort(os.Args[2], os.Args[3])
	pause, err := time.ParseDuration(os.Args[4] + "ms")
	if err != nil {
		log.Fatal(err)
	}
	client := redis.NewClient(&redis.Options{Addr: address})
	for {
		if value, err := client.Incr(context.Background(), library).Result(); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(value)
		}
		time.Sleep(pause)
	}
}
