# Sidekiq with its default settings. Arguments and input: see tests/e2e/tests/workers.rs.
require "rubygems"
require "sidekiq/cli" unless ARGV.empty?
require "sidekiq"

class Touch
  include Sidekiq::Job

  def perform(path) = File.write(path, "")
end

if ARGV.empty?
  $stdin.each_line(chomp: true) do |line|
    url, path = line.split(" ", 2)
    pool = Sidekiq::RedisConnection.create(url: url)
    Sidekiq::Client.via(pool) { Touch.perform_async(path) }
    pool.shutdown(&:close)
  end
else
  ENV["REDIS_URL"] = ARGV[0]
  # Sidekiq requires the file with the jobs, which is running already.
  $LOADED_FEATURES << __FILE__
  Sidekiq::CLI.instance.parse(["--require", __FILE__])
  Sidekiq::CLI.instance.run
end
