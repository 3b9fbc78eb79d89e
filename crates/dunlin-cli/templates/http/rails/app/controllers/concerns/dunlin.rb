require "net/http"

# Connects your app to dunlin. Include it in a controller to verify calls and send replies. It also pushes and
# publishes. Copy it into any project.
module Dunlin
  extend ActiveSupport::Concern

  # Allowed clock skew.
  TOLERANCE = 5.minutes

  included { before_action :verify_signature }

  # Reads an environment variable, or falls back to a UTF-8 or UTF-16 file in the project.
  def self.setting(variable, file)
    (ENV[variable].presence || Rails.root.join(file).read(mode: "rb:BOM|UTF-8:UTF-8")).strip
  end

  # One secret per line; there are two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
  SECRETS = setting("DUNLIN_SECRET", "dunlin.secret").scan(%r{^[^#\n]*whsec_([A-Za-z0-9+/]+)}).flatten
  raise "no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one" if SECRETS.empty?

  # The call's expected signatures, one per secret. See https://www.standardwebhooks.com for the scheme.
  def self.signatures(id, time, content)
    SECRETS.map { |secret| "v1,#{[OpenSSL::HMAC.digest("SHA256", secret.unpack1("m"), "#{id}.#{time}.#{content}")].pack("m0")}" }
  end

  # Calls any server API method that the key permits.
  def self.command(name, **parameters)
    url = URI("#{ENV.fetch("DUNLIN_API", "http://127.0.0.1:7080")}/v1/#{name}")
    headers = { "authorization" => "Bearer #{setting("DUNLIN_KEY", "dunlin.key")}", "content-type" => "application/json" }
    response = Net::HTTP.start(url.host, url.port, use_ssl: url.scheme == "https", open_timeout: 3, read_timeout: 15) do |http|
      http.post(url.path, parameters.to_json, headers)
    end
    raise "#{name} failed: #{response.body}" unless response.is_a?(Net::HTTPOK)

    JSON.parse(response.body)
  end

  # Pushes an event to a `user:`, `group:` or `session:`. Returns the number of recipients.
  def self.push(event, body, **to) = command("push", event:, body:, **to).fetch("queued")

  # Adds an item to a channel, optionally with `id:` and `author:`. Returns its position.
  def self.publish(channel, event, body, **options) = command("publish", channel:, event:, body:, **options).fetch("position")

  # Sends an ephemeral event, which is not kept in the history.
  def self.pass(channel, event, body) = command("pass", channel:, event:, body:)

  # Returns the latest position. Call this before you read your data, and pass it to the client as `since`.
  def self.position(channel) = command("position", channel:).fetch("position")

  # Removes a user from a channel and returns the number of subscriptions that ended.
  def self.leave(channel, user) = command("leave", channel:, user:).fetch("count")

  # Erases items from a `channel:` by `id:`, `position:`, `user:` or `all: true`. With `all_channels: true`,
  # erases a `user:`'s items everywhere. Returns the count.
  def self.erase(**items) = command("erase", **items).fetch("count")

  private

  # Replies to a call with any of `uid`, `claims`, `logout`, `set`, `leave`, `join`, `push`, `body` and
  # `kick`. For a subscription, use `info`, `hidden` and `may_send`.
  def reply(**fields)
    render json: fields
  end

  # Rejects a call with an error that the client receives.
  def refuse(status, message)
    render json: { message: message }, status: status
  end

  def verify_signature
    id, time, received = %w[id timestamp signature].map { |name| request.headers["webhook-#{name}"].to_s }
    pairs = Dunlin.signatures(id, time, request.raw_post).product(received.split)
    is_signed = pairs.any? { |pair| ActiveSupport::SecurityUtils.secure_compare(*pair) }
    refuse(401, "invalid signature") unless is_signed && (Time.now.to_i - time.to_i).abs <= TOLERANCE
  end
end
