package chat;

import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.jsonPath;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import java.time.Instant;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.webmvc.test.autoconfigure.AutoConfigureMockMvc;
import org.springframework.http.MediaType;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.test.web.servlet.ResultActions;

/** Tests the app by sending it the same signed requests as a dunlin node. */
@SpringBootTest
@AutoConfigureMockMvc
class ChatTest {
    @Autowired
    private MockMvc client;

    @Autowired
    private Dunlin dunlin;

    /** Sends a signed call. Body and session are JSON. */
    private ResultActions call(String path, String body, String session) throws Exception {
        String content = "{\"session\": \"1\", \"body\": %s, %s}".formatted(body, session);
        long time = Instant.now().getEpochSecond();
        return client.perform(post(path)
                .contentType(MediaType.APPLICATION_JSON)
                .header("webhook-id", "call_1")
                .header("webhook-timestamp", time)
                .header("webhook-signature", dunlin.hooks.get(0).sign("call_1", time, content))
                .content(content));
    }

    private static final String STRANGER = "\"uid\": null, \"attributes\": {}";
    private static final String ANN = "\"uid\": \"ann\", \"attributes\": {\"room\": \"%s\"}";

    @Test
    void joinLogsInAndEntersTheRoom() throws Exception {
        call("/chat/join", "{\"name\": \"ann\", \"room\": \"pond\"}", STRANGER)
                .andExpect(jsonPath("$.uid").value("ann"))
                .andExpect(jsonPath("$.set.room").value("pond"));
        call("/chat/join", "{\"name\": \"\", \"room\": \"pond\"}", STRANGER).andExpect(status().is(422));
    }

    @Test
    void onlyTheJoinedRoomMayBeSubscribedTo() throws Exception {
        String pond = "{\"channel\": \"chat:pond\", \"key\": \"pond\"}";
        call("/subscribe", pond, ANN.formatted("pond")).andExpect(jsonPath("$.info.name").value("ann"));
        call("/subscribe", pond, ANN.formatted("lake")).andExpect(status().isForbidden());
        call("/subscribe", pond, STRANGER).andExpect(status().isForbidden());
    }

    @Test
    void lineGoesToTheRoomOfItsAuthor() throws Exception {
        call("/chat/say", "\"hello\"", ANN.formatted("pond"))
                .andExpect(jsonPath("$.push[0].channel").value("chat:pond"))
                .andExpect(jsonPath("$.push[0].id").isNotEmpty())
                .andExpect(jsonPath("$.push[0].author").value("ann"))
                .andExpect(jsonPath("$.push[0].body.from").value("ann"));
    }

    @Test
    void unsignedRequestAndLineWithoutALoginAreRejected() throws Exception {
        call("/chat/say", "\"hello\"", STRANGER).andExpect(status().isForbidden());
        client.perform(post("/chat/say").contentType(MediaType.APPLICATION_JSON).content("{}"))
                .andExpect(status().isUnauthorized());
    }
}
