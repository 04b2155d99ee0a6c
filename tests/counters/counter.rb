# Increments a key for ever with redis-rb's default settings. Arguments and output: see tests/tests/client_restarts/counter.rs.
require "redis"

library, host, port, pause = ARGV
client = Redis.new(host: host, port: Integer(port))
$stdout.sync = true

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

loop do
  begin
    began = now
    value = client.incr(library)
    # After its timeout, redis-rb sends the call again without telling its caller.
    puts "TimeoutError" if now - began >= RedisClient::Config::DEFAULT_TIMEOUT
    puts value
  rescue Redis::TimeoutError
    # Both attempts have timed out.
    2.times { puts "TimeoutError" }
  rescue Redis::BaseError => error
    puts error.inspect
  end
  sleep Integer(pause) / 1000.0
end
