// The calls of Main.java, made with Lettuce.
import io.lettuce.core.*;
import io.lettuce.core.cluster.*;
import io.lettuce.core.cluster.api.sync.*;
import io.lettuce.core.codec.*;
import io.lettuce.core.output.*;
import io.lettuce.core.protocol.*;

class Client {
    static RedisAdvancedClusterCommands<String, String> documented(String password) {
        return LettuceSettings.connectToStint(password);
    }

    static RedisAdvancedClusterCommands<String, String> patient(int port, String password) {
        return RedisClusterClient.create(RedisURI.Builder.redis("127.0.0.1", port).withPassword(password.toCharArray()).build()).connect().sync();
    }

    static Object call(RedisAdvancedClusterCommands<String, String> stint, String name, String policy, String key, String... more) {
        return stint.dispatch(name::getBytes, new NestedMultiOutput<>(StringCodec.UTF8),
            new CommandArgs<>(StringCodec.UTF8).add(policy).addKey(key).addValues(more));
    }

    static Object script(RedisAdvancedClusterCommands<String, String> stint, String key) {
        return stint.<Long>eval(Main.INCREMENT, ScriptOutputType.INTEGER, key);
    }

    @SuppressWarnings("deprecation")
    static Object batch(RedisAdvancedClusterCommands<String, String> stint, String key) throws Exception {
        var async = stint.getStatefulConnection().async();
        var first = async.incrby(key, 3);
        var last = async.incrby(key, -2);
        first.get();
        last.get();
        return stint.get(key); // a redirected command can be overtaken
    }
}
