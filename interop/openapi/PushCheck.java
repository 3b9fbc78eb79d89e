import java.io.IOException;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.Batch;
import org.openapitools.client.model.Batch424Response;
import org.openapitools.client.model.Call;
import org.openapitools.client.model.Command;
import org.openapitools.client.model.CommandOneOf;
import org.openapitools.client.model.History;
import org.openapitools.client.model.Publish;
import org.openapitools.client.model.Push;
import org.openapitools.client.model.Sessions;

/**
 * Uses the server API with the default client of OpenAPI Generator.
 *
 * <p>Usage: java PushCheck URL, with the key in DUNLIN_KEY.
 */
final class PushCheck {
  private PushCheck() {}

  public static void main(String[] args) throws ApiException, IOException {
    var client = new ApiClient().setBasePath(args[0]);
    client.setBearerToken(System.getenv("DUNLIN_KEY"));
    var api = new DefaultApi(client);

    var gift = new Push().user("ann").event("onGift").body(Map.of("from", "java"));
    expect(1, api.push(gift, null).getQueued());
    expect("ann", api.sessions(new Sessions(), null).getSessions().get(0).getUid());
    expect(Map.of("coins", 5.0), api.call(new Call().route("Shop.price"), null));

    var published = api.publish(new Publish().channel("chat:pond").event("onLine"), null);
    var items = api.history(new History().channel("chat:pond").limit(1), null).getItems();
    expect(published.getPosition(), items.get(0).getPosition());

    var toBob = new Command(new CommandOneOf().push(new Push().user("bob").event("onGift")));
    var invalid = new Command(new CommandOneOf().push(new Push().event("onGift")));
    var results = api.batch(new Batch().commands(List.of(toBob)), null).getResults();
    expect(0, results.get(0).getDelivered().getQueued());
    try {
      api.batch(new Batch().commands(List.of(toBob, invalid)), null);
      throw new AssertionError("a batch with an invalid command succeeded");
    } catch (ApiException error) {
      expect(424, error.getCode());
      var partial = Batch424Response.fromJson(error.getResponseBody()).getDetails().getResults();
      expect(400, partial.get(1).getFailed().getError().getCode());
    }
  }

  private static void expect(Object expected, Object found) {
    if (!expected.equals(found)) {
      throw new AssertionError("expected " + expected + ", found " + found);
    }
  }
}
