# dunlin sends each call of a player as an HTTP request, and applies the reply.
Rails.application.routes.draw do
  post "chat/join"
  post "chat/say"
  post "chat/whisper"
  post "subscribe", to: "chat#subscribe"
end
