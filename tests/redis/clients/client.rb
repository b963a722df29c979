# The Sentinel mode of redis-rb. tests/redis/libraries.py describes the options and the requests.

require "json"
require "redis"

RETRY_S = 0.1
# redis-rb 4 does not wrap the error of a connection that is reset while it is being made.
FAILURES = [Redis::BaseError, Errno::ECONNRESET].freeze

$stdout.sync = true
options = JSON.parse(ARGV[0], symbolize_names: true)
redis = Redis.new(
  url: "redis://cache",
  sentinels: options[:sentinels].map { |host, port| { host: host, port: port } },
  role: options[:reads_replicas] ? :slave : :master,
  timeout: options[:timeout_s],
  **options.slice(:username, :password)
)

while options[:channel]
  begin
    redis.subscribe_with_timeout(options[:timeout_s], options[:channel]) do |on|
      on.message { |_channel, message| puts message.to_json }
    end
  rescue *FAILURES
    redis.close
    sleep RETRY_S
  end
end
$stdin.each_line do |line|
  results = redis.pipelined { |pipeline| JSON.parse(line).each { |words| pipeline.call(*words) } }
  puts({ results: results }.to_json)
rescue *FAILURES => error
  puts({ error: error.message }.to_json)
end
