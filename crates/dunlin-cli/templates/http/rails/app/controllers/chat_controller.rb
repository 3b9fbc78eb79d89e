# The chat of {{name}}.
class ChatController < ActionController::API
  include SignedCalls

  def join
    name, room = params.require(:body).values_at(:name, :room)
    return render json: { message: "choose a name" }, status: 422 if name.blank?

    leave = [params.dig(:attributes, :room)].compact - [room]
    render json: { uid: name, set: { room: room }, leave: leave, join: [room], body: { room: room } }
  end

  def say
    return render json: { message: "join a room first" }, status: :forbidden unless params[:uid]

    line = { from: params[:uid], text: params[:body] }
    render json: { push: [{ group: params[:attributes][:room], event: "onLine", body: line }] }
  end
end
