// Serves the lines of .ci/cluster-clients with the class Client, of Jedis.java or Lettuce.java.
import java.util.*;

class Main {
    static final long MANY = 10000; // the burst of the policy many
    static final String INCREMENT = "return redis.call('INCR', KEYS[1])";

    static Object at(Object reply, int... path) {
        for (int i : path) reply = ((List<?>) reply).get(i);
        return reply;
    }

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        String password = System.getenv("PASSWORD");
        var stint = args.length > 0 ? Client.patient(Integer.parseInt(args[0]), password) : Client.documented(password);
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine();) {
            String[] words = lines.nextLine().split(" ");
            String key = words[words.length - 1];
            try {
                System.out.println("ok " + switch (words[0]) {
                    case "limit" -> MANY - (Long) at(Client.call(stint, "LIMIT", "many", key), 2);
                    case "all" -> MANY - (Long) at(Client.call(stint, "LIMITALL", "many", key, "1", "jobs", "other-" + key, "1", "ID", "job"), 3, 0, 3);
                    case "script" -> Client.script(stint, key);
                    case "batch" -> Client.batch(stint, key);
                    default -> at(Client.call(stint, "LIMIT", "api", key), 0);
                });
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }
}
