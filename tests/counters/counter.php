<?php
// Increments a key for ever with a library's default settings. Arguments and output: see tests/tests/client_restarts/counter.rs.

[, $library, $host, $port, $pause] = $argv;

if ($library === 'predis') {
    require 'Predis/Autoloader.php';
    Predis\Autoloader::register();
    $client = new Predis\Client("tcp://$host:$port");
} else {
    $client = new Redis();
    $client->connect($host, (int) $port);
}

while (true) {
    try {
        // phpredis returns false for some error replies.
        echo ($client->incr($library) ?: "false: {$client->getLastError()}") . "\n";
    } catch (Exception $error) {
        echo get_class($error) . ": {$error->getMessage()}\n";
    }
    usleep(1000 * (int) $pause);
}
