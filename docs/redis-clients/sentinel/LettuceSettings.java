// Connects Lettuce to stint in Sentinel mode. Replace the three addresses with those of your nodes.
// See docs/reference/redis-clients.md#sentinel.
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import io.netty.channel.ChannelDuplexHandler;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelPromise;
import java.time.Duration;
import java.util.List;

public class LettuceSettings {
    public static RedisCommands<String, String> connectToStint(String password) {
        RedisURI.Builder uri = RedisURI.builder().withSentinelMasterId("mymaster").withPassword(password.toCharArray()).withTimeout(Duration.ofSeconds(1));
        for (int port : List.of(6391, 6392, 6393)) {
            uri.withSentinel(RedisURI.Builder.redis("127.0.0.1", port).withPassword(password.toCharArray()).withTimeout(Duration.ofMillis(250)).build());
        }
        RedisClient client = RedisClient.create(ClientResources.builder().nettyCustomizer(new NettyCustomizer() {
            @Override public void afterChannelInitialized(Channel channel) {
                channel.pipeline().addFirst(new CloseIfSilent());
            }
        }).build());
        client.setOptions(ClientOptions.builder()
            .socketOptions(SocketOptions.builder().connectTimeout(Duration.ofMillis(250)).build())
            .timeoutOptions(TimeoutOptions.enabled(Duration.ofSeconds(1)))
            .replayFilter(command -> true) // a retry could count twice
            .disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS) // fail fast while stint is down
            .build());
        return client.connect(uri.build()).sync(); // fails if stint is down: try again
    }

    private static class CloseIfSilent extends ChannelDuplexHandler { // leaves a frozen leader
        Long since; // the first unanswered write

        @Override public void write(ChannelHandlerContext ctx, Object command, ChannelPromise promise) {
            ctx.write(command, promise);
            if (since == null) since = System.nanoTime();
            else if (System.nanoTime() - since > 1_000_000_000) ctx.close();
        }

        @Override public void channelRead(ChannelHandlerContext ctx, Object reply) {
            since = null;
            ctx.fireChannelRead(reply);
        }
    }
}
