# Sends jobs through Sentinel to the Sidekiq that loads this file, which prints a line for each. $PORTS names the nodes.
require "sidekiq"

options = {
  url: "redis://another-name",
  sentinels: ENV.fetch("PORTS").split.map { |port| { host: "127.0.0.1", port: Integer(port) } },
  timeout: 1,
}
Redis.silence_deprecations = true
Sidekiq.configure_server { |config| config.redis = options }
Sidekiq.logger = Logger.new($stderr, level: :warn)

class Report
  include Sidekiq::Worker

  def perform
    $stdout.syswrite("done\n")
  end
end

Thread.new do
  loop do
    begin
      Report.perform_async
    rescue Redis::BaseError => error
      warn error.message
    end
    sleep 0.05
  end
end
