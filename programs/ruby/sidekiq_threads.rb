# Sidekiq with 600 threads works off 3,000 jobs from three queues, and each runs once.
# The program starts `sidekiq`, which loads this file for the job's class.

require "sidekiq"
require "sidekiq/api"

JOBS = 3000
THREADS = 600
QUEUES = %w[critical default low].freeze

Redis.silence_deprecations = true
Sidekiq.configure_client { |config| config.redis = { url: ENV.fetch("SERVER_URL") } }
Sidekiq.configure_server do |config|
  config.redis = { url: ENV.fetch("SERVER_URL") }
  config.logger.level = Logger::WARN
end

class Record
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.rpush("done", number) }
  end
end

def done
  Sidekiq.redis { |redis| redis.lrange("done", 0, -1) }.map(&:to_i)
end

def main
  QUEUES.zip((0...JOBS).each_slice(JOBS / QUEUES.size)) do |queue, numbers|
    Sidekiq::Client.push_bulk("class" => Record, "queue" => queue, "args" => numbers.zip)
  end
  options = QUEUES.flat_map { |queue| ["-q", queue] }
  started = Time.now
  worker = spawn("sidekiq", "-r", File.expand_path(__FILE__), "-c", THREADS.to_s, *options)
  begin
    sleep 0.5 until done.size >= JOBS || Time.now > started + 200
  ensure
    Process.kill("TERM", worker)
    Process.wait(worker)
  end
  unless done.sort == (0...JOBS).to_a
    raise "#{done.size} runs of #{done.uniq.size} jobs, and #{Sidekiq::Stats.new.enqueued} wait"
  end

  puts "sidekiq: #{JOBS} jobs on #{THREADS} threads in #{(Time.now - started).round} s"
end

main unless Sidekiq.server?
