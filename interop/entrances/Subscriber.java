// Pusher's client for Java, in a channel of each kind. It prints a line for each event: channel, name and data.
//
// Usage: java Subscriber HOST PORT KEY AUTHORIZATION_URL NAME

import com.pusher.client.Pusher;
import com.pusher.client.PusherOptions;
import com.pusher.client.channel.PresenceChannelEventListener;
import com.pusher.client.channel.PrivateEncryptedChannelEventListener;
import com.pusher.client.channel.PusherEvent;
import com.pusher.client.channel.User;
import com.pusher.client.util.HttpChannelAuthorizer;
import java.util.Set;

final class Subscriber implements PresenceChannelEventListener, PrivateEncryptedChannelEventListener {
    public static void main(String[] arguments) throws Exception {
        PusherOptions options = new PusherOptions().setHost(arguments[0]).setWsPort(Integer.parseInt(arguments[1])).setUseTLS(false);
        Pusher pusher = new Pusher(arguments[2], options.setChannelAuthorizer(new HttpChannelAuthorizer(arguments[3])));
        Subscriber listener = new Subscriber();
        pusher.subscribe(arguments[4], listener, "n");
        pusher.subscribePrivate("private-" + arguments[4], listener, "n", "client-n");
        pusher.subscribePrivateEncrypted("private-encrypted-" + arguments[4], listener, "n");
        pusher.subscribePresence("presence-" + arguments[4], listener, "n");
        pusher.connect();
        // It ends with the program that has started it.
        System.in.read();
        System.exit(0);
    }

    private static void print(String channel, String name, Object data) {
        System.out.println(channel + " " + name + " " + data);
    }

    @Override
    public void onEvent(PusherEvent event) {
        print(event.getChannelName(), event.getEventName(), event.getData());
    }

    @Override
    public void onSubscriptionSucceeded(String channel) {
        print(channel, "subscribed", "");
    }

    @Override
    public void onUsersInformationReceived(String channel, Set<User> users) {
        print(channel, "here", users.stream().map(User::getId).sorted().toList());
    }

    @Override
    public void userSubscribed(String channel, User user) {
        print(channel, "joining", user.getId());
    }

    @Override
    public void userUnsubscribed(String channel, User user) {
        print(channel, "leaving", user.getId());
    }

    @Override
    public void onAuthenticationFailure(String message, Exception cause) {
        print("-", "failure", message);
    }

    @Override
    public void onDecryptionFailure(String event, String reason) {
        print("-", "failure", reason);
    }
}
