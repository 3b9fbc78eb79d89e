# The chat of {{name}}.
class ChatController < ActionController::API
  include Dunlin

  before_action(except: :join) { refuse(403, "join a room first") unless params[:uid] }
  rescue_from(ActionController::ParameterMissing) { |error| refuse(422, "#{error.param} must be a text") }

  def join
    name, room = field(:name), field(:room)
    reply uid: name, set: { room: room }, body: { room: room }
  end

  # Before a client may read a channel, the node asks here. All members see `info`.
  def subscribe
    return refuse(403, "join this room first") unless params[:body][:key] == params.dig(:attributes, :room)

    reply info: { name: params[:uid] }
  end

  def say
    line = { from: params[:uid], text: params[:body] }
    channel = "chat:#{params[:attributes][:room]}"
    # `id` and `author` let you erase the line later. If you store lines, use their primary key as `id`.
    reply push: [{ channel: channel, event: "onLine", body: line, id: SecureRandom.uuid, author: params[:uid] }]
  end

  def whisper
    # Unlike an event in the reply, a push returns the number of its receivers.
    receivers = Dunlin.push("onWhisper", { from: params[:uid], text: field(:text) }, user: field(:to))
    receivers.zero? ? refuse(409, "this player is not online") : reply
  end

  private

  # A text in the body of the call.
  def field(name)
    value = params[:body].try(:permit, name)&.fetch(name, nil)
    value.is_a?(String) && value.present? ? value : raise(ActionController::ParameterMissing, name)
  end
end
