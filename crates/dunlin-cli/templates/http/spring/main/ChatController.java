package chat;

import java.util.List;
import java.util.Map;
import org.springframework.http.HttpStatus;
import org.springframework.http.HttpStatusCode;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** The chat of {{name}}. dunlin sends each call of a player as an HTTP request, and applies the reply. */
@RestController
@RequestMapping("/chat")
class ChatController {
    /** A call: who sends it, and what. */
    record Call<T>(String uid, Map<String, Object> attributes, T body) {}

    record Join(String name, String room) {}

    record Line(String from, String text) {}

    @PostMapping("/join")
    Map<String, Object> join(@RequestBody Call<Join> call) {
        Join wanted = call.body();
        if (wanted.name() == null || wanted.name().isBlank()) {
            throw new ResponseStatusException(HttpStatusCode.valueOf(422), "choose a name");
        }
        Map<String, String> room = Map.of("room", wanted.room());
        Object previous = call.attributes().get("room");
        List<Object> leave = previous == null || previous.equals(wanted.room()) ? List.of() : List.of(previous);
        return Map.of("uid", wanted.name(), "set", room, "leave", leave, "join", List.of(wanted.room()), "body", room);
    }

    @PostMapping("/say")
    Map<String, Object> say(@RequestBody Call<String> call) {
        if (call.uid() == null) {
            throw new ResponseStatusException(HttpStatus.FORBIDDEN, "join a room first");
        }
        Line line = new Line(call.uid(), call.body());
        return Map.of("push", List.of(Map.of("group", call.attributes().get("room"), "event", "onLine", "body", line)));
    }
}
