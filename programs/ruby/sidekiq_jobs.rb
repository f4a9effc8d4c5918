# Sidekiq: jobs in three queues, one that is scheduled, one that is retried, and one that dies.
# The program starts `sidekiq`, which loads this file for the jobs' classes.

require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true
Sidekiq.configure_client { |config| config.redis = { url: ENV.fetch("SERVER_URL") } }
Sidekiq.configure_server do |config|
  config.redis = { url: ENV.fetch("SERVER_URL") }
  config.options[:poll_interval_average] = 0.2
end

class Double
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.set("double:#{number}", 2 * number) }
  end
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 1

  def perform
    Sidekiq.redis { |redis| redis.incr("attempts") }
    raise "as it should"
  end
end

def await(what)
  deadline = Time.now + 60
  until yield
    raise "timed out until #{what}" if Time.now > deadline

    sleep 0.05
  end
end

def expect(found, wanted)
  raise "expected #{wanted.inspect}, found #{found.inspect}" unless found == wanted
end

def check_jobs
  keys = (0..60).map { |number| "double:#{number}" }
  await("all jobs have run") { Sidekiq.redis { |redis| redis.exists(*keys) } == keys.size }
  expect Sidekiq.redis { |redis| redis.mget(keys) }, (0..60).map { |number| (2 * number).to_s }
  await("the heartbeat names the process") { Sidekiq::ProcessSet.new.size == 1 }

  # A retry would wait for 15 s and more.
  await("the failed job waits for its retry") { Sidekiq::RetrySet.new.size == 1 }
  Sidekiq::RetrySet.new.first.add_to_queue
  await("the failed job is dead") { Sidekiq::DeadSet.new.size == 1 }
  expect Sidekiq.redis { |redis| redis.get("attempts") }, "2"
end

def main
  queues = %w[critical default low]
  60.times { |number| Double.set(queue: queues[number % 3]).perform_async(number) }
  Double.perform_in(1, 60)
  Failing.perform_async
  expect Sidekiq::Stats.new.enqueued, 61

  options = queues.flat_map { |queue| ["-q", queue] }
  worker = spawn("sidekiq", "-r", File.expand_path(__FILE__), "-c", "4", *options)
  begin
    check_jobs
  ensure
    Process.kill("TERM", worker)
    Process.wait(worker)
  end
  stats = Sidekiq::Stats.new
  expect [stats.processed, stats.failed, stats.enqueued, stats.processes_size], [63, 2, 0, 0]
  puts "sidekiq: 62 jobs"
end

main unless Sidekiq.server?
