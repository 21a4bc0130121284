// The calls of Main.java, made with Jedis.
import java.util.*;
import redis.clients.jedis.*;

class Client {
    static RedisClusterClient documented(String password) {
        return JedisSettings.connectToStint(password);
    }

    static RedisClusterClient patient(int port, String password) {
        return RedisClusterClient.builder().nodes(Set.of(new HostAndPort("127.0.0.1", port)))
            .clientConfig(DefaultJedisClientConfig.builder().password(password).timeoutMillis(60000).build()).build();
    }

    static Object call(RedisClusterClient stint, String name, String policy, String key, String... more) {
        return stint.executeCommand(new CommandArguments(name::getBytes).add(policy).key(key).addObjects((Object[]) more));
    }

    static Object script(RedisClusterClient stint, String key) {
        return stint.eval(Main.INCREMENT, 1, key);
    }

    // The pipelines of Jedis neither follow a redirect nor refresh the topology, so the batch is two calls.
    static Object batch(RedisClusterClient stint, String key) {
        stint.incrBy(key, 3);
        return stint.incrBy(key, -2);
    }
}
