//go:build integration && unix && !race

package redis

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/resp"
)

// Redis 7.0 words its denials otherwise than later versions, which stint follows.
var oldWording = []struct {
	old *regexp.Regexp
	now string
}{
	{regexp.MustCompile(`this user has no permissions to access one of the (key|channel)s used as arguments`), "No permissions to access a $1"},
	{regexp.MustCompile(`this user has no permissions to run`), "User u has no permissions to run"},
}

// stricter are the commands that need all keys here, and none in Redis.
var stricter = []string{"flushall", "flushdb"}

type commandInfo struct {
	name  string
	arity int
}

// commandsOf returns what COMMAND lists, with the subcommands in place of their containers.
func commandsOf(t *testing.T, socket string) (all []commandInfo) {
	c := dial(t, socket)
	fmt.Fprint(c, "COMMAND\r\n")
	reply, err := resp.Read(c.r)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range reply.Items {
		leaves := row.Items[9].Items
		if len(leaves) == 0 {
			leaves = []resp.Reply{row}
		}
		for _, leaf := range leaves {
			arity, _ := strconv.Atoi(leaf.Items[1].Text)
			all = append(all, commandInfo{leaf.Items[0].Text, arity})
		}
	}
	return all
}

// TestSameRightsAsRedis gives both servers the same ACL files, and compares what they deny. The commands are only
// queued, so all of them can be tried.
func TestSameRightsAsRedis(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "users.acl")
	write := func(rules string) {
		if err := os.WriteFile(path, []byte("user default on nopass ~* &* +@all\nuser u on >pw "+rules+" +multi +discard\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("")
	redisSocket, stintSocket := testnet.SocketPath(t), testnet.SocketPath(t)
	start(t, "redis-server", "--port", "0", "--unixsocket", redisSocket, "--save", "", "--dir", dir, "--aclfile", path)
	startStint(t, "--addr", "unix:"+stintSocket, "--durability", "none", "--aclfile", path, "--log-level", "error")
	redis, stint := dial(t, redisSocket), dial(t, stintSocket)
	old := strings.Contains(redis.do("INFO", "server"), "redis_version:7.0.")
	both := func(rules string, words ...string) {
		want, got := redis.do(words...), stint.do(words...)
		for _, w := range oldWording {
			want = w.old.ReplaceAllString(want, w.now)
		}
		if want != got {
			t.Errorf("%s: %q\n   redis %q\n   stint %q", rules, words, want, got)
		}
	}

	var shared [][]string // each with the fewest words
	var names []string
	for _, c := range commandsOf(t, stintSocket) {
		words := strings.Split(c.name, "|")
		if len(redis.do("COMMAND", "INFO", c.name)) < 20 {
			continue
		}
		names = append(names, c.name, words[0])
		// These are not queued, or Redis refuses them in a transaction.
		if !slices.Contains(strings.Fields("multi exec discard watch quit reset save"), words[0]) && !slices.Contains(stricter, words[0]) {
			shared = append(shared, append(words, make([]string, max(c.arity, -c.arity)-len(words))...))
		}
	}
	if len(shared) < 150 {
		t.Fatalf("only %d commands are shared", len(shared))
	}

	categories := strings.Fields("keyspace read write set sortedset list hash string pubsub admin fast slow dangerous connection transaction scripting")
	if !old {
		categories = append(categories, "blocking") // WAIT has joined it
	}
	files := []string{"%R~a* &a* +@all", "%W~a* +@all", "%R~a* %W~b* &b +@all", "~a* %W~b* +@all", "~b* %R~a* +@all", "%R~a* %W~a? +@all", "+@all"}
	for _, c := range categories {
		files = append(files, "~* &* +@"+c, "allkeys allchannels allcommands -@"+c)
	}
	r := rand.New(rand.NewPCG(1, 0))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	for range 30 {
		rules := []string{pick("~a*", "%R~[ab]*", "%W~*1", "~?2 %R~a1", "%RW~b*"), pick("&a*", "&b1 &a1", "resetchannels"), pick("+@all", "-@all")}
		for range 8 {
			rules = append(rules, pick("+", "-")+pick("@"+pick(categories...), pick(names...)))
		}
		files = append(files, strings.Join(rules, " "))
	}

	for _, rules := range files {
		write(rules)
		both(rules, "AUTH", "default", "any")
		both(rules, "ACL", "LOAD")
		both(rules, "ACL", "USERS")
		if !old { // 7.0 rewrites the rules
			both(rules, "ACL", "LIST")
			both(rules, "ACL", "GETUSER", "u")
		}
		both(rules, "AUTH", "u", "pw")
		both(rules, "MULTI")
		for _, words := range shared {
			for _, keys := range [][]string{{"a1", "a1"}, {"a1", "b2"}, {"b2", "a1"}} {
				call := slices.Clone(words)
				if first := slices.Index(call, ""); first >= 0 {
					for i := first; i < len(call); i++ {
						call[i] = keys[min(i-first, 1)]
					}
				}
				switch {
				case strings.HasPrefix(call[0], "eval"):
					call = []string{call[0], "x", "2", keys[0], keys[1]}
				case call[0] == "set" && keys[0] == keys[1]:
					call = append(call, "GET")
				case strings.HasPrefix(call[0], "mset"), slices.Contains(call, "getkeys"): // 7.0 wants a word more there
					call = append(call, keys[1], "v")
				}
				both(rules, call...)
			}
		}
		both(rules, "DISCARD")
		if t.Failed() {
			return
		}
	}

	write("~a* &a* +get +eval +exec +acl|whoami +acl|cat")
	for _, call := range []string{
		"AUTH default x", "ACL LOAD", "ACL GETUSER x", "ACL CAT x", "ACL CAT a b", "ACL LOG x", "ACL LOG RESET", "ACL LOG", "AUTH x y", "AUTH u y",
		"HELLO 3 AUTH u y", "AUTH u pw", "ACL WHOAMI", "ACL LOAD", "GET b", "GET", "NOSUCH x", "MULTI", "GET a", "GET b", "EXEC", "RESET", "ACL WHOAMI",
	} {
		both("", strings.Fields(call)...)
	}
	if !old {
		both("", "AUTH", "u", "pw")
		for _, script := range []string{"redis.call('get','b')", "redis.pcall('del','a')", "redis.call('time')", "{redis.acl_check_cmd('get','b'),redis.acl_check_cmd('get','a')}"} {
			both("", "EVAL", "return "+script, "0")
		}
	}
	t.Logf("%d files, %d commands", len(files), len(shared))
}
