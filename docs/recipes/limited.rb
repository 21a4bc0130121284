# Rack middleware that checks each request with stint. See docs/reference/frameworks.md#rails.
require "ipaddr"
require "redis"

class Limited
  def initialize(app)
    @app = app
    @idle = Queue.new # connections that no thread is using
  end

  def call(env)
    status, headers, body, wait_ms = check(env)
    headers = headers.each_slice(2).to_h.transform_keys(&:downcase)
    return [status, headers, [body]] unless status == 200

    sleep(wait_ms / 1000.0) # the delay of a leaky bucket
    @app.call(env).tap { |response| response[1] = response[1].merge(headers) }
  end

  private

  def check(env)
    ip = IPAddr.new((env["action_dispatch.remote_ip"] || env["REMOTE_ADDR"]).to_s).native
    stint = checkout
    stint.call("CHECK", "api", ip.ipv6? ? "#{ip.mask(64)}/64" : ip.to_s, 1).tap { @idle << stint }
  rescue Redis::BaseError => e
    stint&.close
    @idle.clear # they may be dead too, or lead to a frozen leader
    env["rack.errors"].puts("not limited: #{e.message}")
    [200, [], "", 0]
  end

  def checkout
    @idle.pop(true)
  rescue ThreadError # none is idle
    connect(password: ENV["STINT_REQUIREPASS"], timeout: 1, reconnect_attempts: 0) # a retry could count twice
  end

  def connect(**options)
    Redis.new(url: "redis://127.0.0.1:6390", **options)
  end
end
