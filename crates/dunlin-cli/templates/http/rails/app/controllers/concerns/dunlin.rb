require "net/http"

# dunlin for a web application: verifies the calls of a controller that includes it, sends replies, pushes and publishes. Copy it into any project.
module Dunlin
  extend ActiveSupport::Concern

  # By how much the clocks may differ.
  TOLERANCE = 5.minutes

  included { before_action :verify_signature }

  # The value of a variable, or else the text of a file of the project, in UTF-8 or UTF-16.
  def self.setting(variable, file)
    (ENV[variable].presence || Rails.root.join(file).binread).delete("^\n -~").strip
  end

  # One secret a line, and two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
  SECRETS = setting("DUNLIN_SECRET", "dunlin.secret").scan(%r{^[^#\n]*whsec_([A-Za-z0-9+/]+)}).flatten
  raise "no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one" if SECRETS.empty?

  # The signature of a call by each secret, as https://www.standardwebhooks.com defines it.
  def self.signatures(id, time, content)
    SECRETS.map { |secret| "v1,#{[OpenSSL::HMAC.digest("SHA256", secret.unpack1("m"), "#{id}.#{time}.#{content}")].pack("m0")}" }
  end

  # Runs any method of the server API that the key permits.
  def self.command(name, **parameters)
    url = URI("#{ENV.fetch("DUNLIN_API", "http://127.0.0.1:7080")}/v1/#{name}")
    headers = { "authorization" => "Bearer #{setting("DUNLIN_KEY", "dunlin.key")}", "content-type" => "application/json" }
    response = Net::HTTP.start(url.host, url.port, use_ssl: url.scheme == "https", open_timeout: 3, read_timeout: 15) do |http|
      http.post(url.path, parameters.to_json, headers)
    end
    raise "#{name} failed: #{response.body}" unless response.is_a?(Net::HTTPOK)

    JSON.parse(response.body)
  end

  # Sends an event to a `user:`, `group:` or `session:` at any time. Returns the number of receivers.
  def self.push(event, body, **to) = command("push", event:, body:, **to).fetch("queued")

  # Adds an item to a channel, optionally with `id:` and `author:`. Returns its position.
  def self.publish(channel, event, body, **options) = command("publish", channel:, event:, body:, **options).fetch("position")

  # Sends an event that no history keeps.
  def self.pass(channel, event, body) = command("pass", channel:, event:, body:)

  # The newest position. Read it before your own data, and give it to the page as `since`.
  def self.position(channel) = command("position", channel:).fetch("position")

  # Ends the subscriptions of a user, and returns their number.
  def self.leave(channel, user) = command("leave", channel:, user:).fetch("count")

  # Erases items of a `channel:` by `id:`, `position:`, `user:` or `all: true`, or those of a `user:` with `all_channels: true`. Returns their number.
  def self.erase(**items) = command("erase", **items).fetch("count")

  private

  # Answers a call with any of `uid`, `logout`, `set`, `leave`, `join`, `push`, `body` and `kick`; a subscription with `info`, `hidden` and `may_send`.
  def reply(**fields)
    render json: fields
  end

  # Answers a call with an error for the client.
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
