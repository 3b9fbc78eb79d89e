# Tests the app by sending it the same signed requests as a dunlin node.
ENV["RAILS_ENV"] = "test"
require_relative "../config/environment"
require "rails/test_help"

class ChatTest < ActionDispatch::IntegrationTest
  # Sends a signed call and returns the reply.
  def call(path, body, **session)
    content = { session: "1", uid: nil, attributes: {}, body: body, **session }.to_json
    time = Time.now.to_i
    headers = {
      "content-type" => "application/json",
      "webhook-id" => "call_1",
      "webhook-timestamp" => time.to_s,
      "webhook-signature" => Dunlin.signatures("call_1", time, content).first
    }
    post path, params: content, headers: headers
    response.parsed_body
  end

  test "join logs in and enters the room" do
    reply = call("/chat/join", { name: "ann", room: "pond" })
    assert_equal ["ann", { "room" => "pond" }], reply.values_at("uid", "set")
    call("/chat/join", { name: "", room: "pond" })
    assert_response 422
  end

  test "only the joined room may be subscribed to" do
    pond = { channel: "chat:pond", key: "pond" }
    assert_equal({ "info" => { "name" => "ann" } }, call("/subscribe", pond, uid: "ann", attributes: { room: "pond" }))
    call("/subscribe", pond, uid: "ann", attributes: { room: "lake" })
    assert_response :forbidden
  end

  test "a line goes to the room of its author" do
    reply = call("/chat/say", "hello", uid: "ann", attributes: { room: "pond" })
    line = { "from" => "ann", "text" => "hello" }
    assert_equal 36, reply["push"].first.delete("id").length
    assert_equal [{ "channel" => "chat:pond", "event" => "onLine", "body" => line, "author" => "ann" }], reply["push"]
  end

  test "unsigned requests, and lines without a login, are rejected" do
    call("/chat/say", "hello")
    assert_response :forbidden
    post "/chat/say", params: {}, as: :json
    assert_response :unauthorized
  end
end
