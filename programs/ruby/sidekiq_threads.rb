# Sidekiq with 600 threads works off 3,000 jobs from three queues, and each runs once.
# The program starts `sidekiq`, which loads this file for the job's class.

require "sidekiq"
require "sidekiq/api"

JOBS = 3000
THREADS = 600
LONGEST_PAUSE = 60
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

# Waits as long as jobs get done. Their rate depends on the machine: on a busy one, the threads'
# BRPOPs time out and come again, which takes most of the processor.
def wait_for_jobs
  count, counted_at = 0, Time.now
  until count >= JOBS || Time.now > counted_at + LONGEST_PAUSE
    sleep 0.5
    now = Sidekiq.redis { |redis| redis.llen("done") }
    count, counted_at = now, Time.now if now > count
  end
end

def main
  QUEUES.zip((0...JOBS).each_slice(JOBS / QUEUES.size)) do |queue, numbers|
    Sidekiq::Client.push_bulk("class" => Record, "queue" => queue, "args" => numbers.zip)
  end
  options = QUEUES.flat_map { |queue| ["-q", queue] }
  started = Time.now
  worker = spawn("sidekiq", "-r", File.expand_path(__FILE__), "-c", THREADS.to_s, *options)
  begin
    wait_for_jobs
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
