//go:build unix

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/internal/redisimport"
)

// migration runs stint import between two servers. In virtual time, a stint plays the Redis.
type migration struct {
	*shell
	url            string
	source, target *harness.Conn
}

func (b *testbed) migration(source string, target *node) *migration {
	m := &migration{b.shell(target), "redis://" + source, b.Conn(harness.Operator, source), b.connect(target)}
	b.T.Cleanup(func() { m.source.Close(); m.target.Close() })
	return m
}

func (b *testbed) started(name string, edit func(*node)) *node {
	n := b.Add(name)
	if edit != nil {
		edit(n)
	}
	n.Start()
	return n
}

// send sends commands, whose words are separated by spaces, and returns the last reply.
func (m *migration) send(to *harness.Conn, lines ...string) (reply any) {
	m.b.T.Helper()
	for _, line := range lines {
		var err error
		if reply, err = to.Do(patience, strings.Split(line, " ")...); err != nil {
			m.b.T.Errorf("%.100s: %v", line, err)
		}
	}
	return reply
}

func (m *migration) holds(command, want string) {
	m.b.T.Helper()
	if got := fmt.Sprint(m.send(m.target, command)); got != want {
		m.b.T.Errorf("%s: got %.200s, want %.200s", command, got, want)
	}
}

// imports runs the command, and checks its exit code and what it has counted, in the form "2 copied, 1 kept".
func (m *migration) imports(code int, want string, args ...string) *redisimport.Report {
	m.b.T.Helper()
	var r redisimport.Report
	out := m.want(code, "", slices.Concat([]string{"import", m.url, "--json"}, args)...)
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		m.b.T.Fatalf("%v: %q", err, out)
	}
	var got []string
	for i, n := range []int64{r.Copied, r.Refreshed, r.Unchanged} {
		if n > 0 {
			got = append(got, fmt.Sprint(n, " ", []string{"copied", "refreshed", "unchanged"}[i]))
		}
	}
	for _, reason := range r.Reasons {
		got = append(got, fmt.Sprint(reason.Keys, " ", reason.Code))
	}
	if (want != anyCounts && strings.Join(got, ", ") != want) || r.Complete != (code == 0) {
		m.b.T.Fatalf("got %q, want %q:\n%s", got, want, out)
	}
	return &r
}

const anyCounts = "*"

// before runs f once, just before the import sends its nth pipeline that has the word.
func (m *migration) before(word string, nth int64, f func()) {
	var seen atomic.Int64
	m.tap = func(pipeline []byte) {
		if bytes.Contains(pipeline, []byte("\n"+word+"\r")) && seen.Add(1) == nth {
			f()
		}
	}
	m.b.T.Cleanup(func() {
		if seen.Load() < nth {
			m.b.T.Errorf("%s was sent in %d pipelines, want %d", word, seen.Load(), nth)
		}
	})
}

// everyType has, for each key, the command that writes it and the one that reads it.
var everyType = []struct{ key, write, read, want string }{
	{"count", "SET count 7", "GET count", "7"},
	{"empty", "SET empty ", "GET empty", ""},
	{"\x00\r\n\xff", "SET \x00\r\n\xff \r\n\x00", "GET \x00\r\n\xff", "\r\n\x00"},
	{"long", "SETRANGE long 299 x", "STRLEN long", "300"},
	{"hash", "HSET hash tokens 1.5 at 100", "HGETALL hash", "[tokens 1.5 at 100]"},
	{"list", "RPUSH list 3 1 2 1", "LRANGE list 0 -1", "[3 1 2 1]"},
	{"set", "SADD set 10 9 -1", "SMEMBERS set", "[-1 9 10]"}, // before 7.2, Redis has no order for other sets
	{"zset", "ZADD zset 0.1 a -inf b 1798538709.732531 c", "ZRANGE zset 0 -1 WITHSCORES", "[b -inf a 0.1 c 1798538709.732531]"},
}

func (m *migration) writeEveryType() {
	for _, k := range everyType {
		m.send(m.source, k.write, "EXPIRE "+k.key+" 600")
	}
}

func (m *migration) changeEveryType(on *harness.Conn, by string) {
	m.send(on, "INCRBY count "+by, "APPEND long "+by, "HSET hash at "+by, "LPUSH list "+by, "SADD set "+by, "ZADD zset "+by+" a")
}

// counters writes n:0, n:1, … with their numbers as values.
func (m *migration) counters(n int) {
	if _, err := m.source.Do(patience, "EVAL", "for i = 0, ARGV[1] - 1 do redis.call('SET', 'n:' .. i, i, 'EX', 600) end", "0", fmt.Sprint(n)); err != nil {
		m.b.T.Fatal(err)
	}
}

func singleMigration(b *testbed, edit func(*node)) *migration {
	return b.migration(b.started("redis", nil).Addr(), b.started("n", edit))
}

func TestARepeatedImportKeepsWhatStintHasCounted(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.writeEveryType()
		m.send(m.source, "SET native 1", "SET own 1", "SET window 1 EX 60", "SET unblocked 9", "SET retyped 1", "SET gone 1", "SET renewed 1 EX 100")
		m.send(m.target, "THROTTLE native 10 1/h", "INCRBY own 4")
		m.imports(0, "13 copied, 1 changed, 1 limit")

		m.changeEveryType(m.target, "5")
		m.changeEveryType(m.source, "6")
		during(61 * time.Second)
		m.send(m.target, "SET window 1 EX 60", "DEL unblocked") // the same count, in the next window
		m.send(m.source, "SET window 2 EX 60", "DEL retyped gone", "RPUSH retyped a", "EXPIRE renewed 500")
		list := filepath.Join(m.dir, "list")
		m.imports(0, "2 refreshed, 2 unchanged, 8 changed, 1 deleted, 1 limit", "--list", list)
		for command, want := range map[string]string{
			"GET count": "12", "LRANGE list 0 0": "[5]", "GET own": "4", "GET window": "1", "TYPE native": "bucket",
			"EXISTS unblocked": "0", "LRANGE retyped 0 -1": "[a]", "GET gone": "1", "TTL renewed": "500",
		} {
			m.holds(command, want)
		}
		if text, _ := os.ReadFile(list); bytes.Count(text, []byte("\n")) != 10 || !bytes.Contains(text, []byte("kept\tlimit\t0\t\"native\"\n")) {
			t.Errorf("--list has written:\n%s", text)
		}

		m.send(m.target, "DEL stint:import:last")
		m.send(m.source, "INCR renewed")
		m.imports(0, "1 changed", "--match", "renewed")
	})
}

func TestAKeyOnWhichBothServersHaveCountedAlikeIsReportedAsKept(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET count 5 EX 600")
		m.imports(0, "1 copied")
		m.send(m.source, "INCR count")
		m.send(m.target, "INCR count")
		m.imports(0, "1 changed")
	})
}

func TestAnImportLosesEveryRaceWithARequest(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "SET new 5", "SET limit 5")
		m.before("NX", 1, func() { m.send(m.target, "INCR new", "THROTTLE limit 1 1/h") })
		m.imports(0, "2 changed")
		m.holds("GET new", "1")

		// Each key is as imported when it is inspected, and has changed when it is written.
		m.writeEveryType()
		for _, c := range []struct{ key, source, target string }{
			{"count", "INCRBY count 6", "INCR count"},
			{"hash", "HSET hash at 6", "HSET hash at 5"},
			{"list", "LPUSH list 6", "LPUSH list 5"},
			{"set", "SADD set 6", "SADD set 5"},
			{"zset", "ZADD zset 6 a", "ZADD zset 5 a"},
			{"empty", "APPEND empty 6", "EXPIRE empty 5"},
		} {
			m.imports(0, "1 copied", "--match", c.key)
			m.send(m.source, c.source)
			m.before("EVALSHA", 1, func() { m.send(m.target, c.target) })
			m.imports(0, "1 changed", "--match", c.key)
		}
		// A large value is compared after WATCH, and again by EXEC.
		for _, word := range []string{"WATCH", "DEL"} {
			m.send(m.source, "RPUSH "+word+"ed"+strings.Repeat(" 1", 3000), "EXPIRE "+word+"ed 600")
			m.imports(0, "1 copied", "--match", word+"ed")
			m.send(m.source, "LPUSH "+word+"ed 2")
			m.imports(0, "1 refreshed", "--match", word+"ed")
			m.holds("TTL "+word+"ed", "600")
			m.send(m.source, "LPUSH "+word+"ed 3")
			m.before(word, 1, func() { m.send(m.target, "LPUSH "+word+"ed 4") })
			m.imports(0, "1 changed", "--match", word+"ed")
			m.holds("LRANGE "+word+"ed 0 2", "[4 2 1]")
		}
		m.holds("GET count", "8")
		m.holds("ZSCORE zset a", "5")
	})
}

func TestAnImportGivesUpOnASourceThatStaysAway(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		source := b.started("redis", nil)
		m := b.migration(source.Addr(), b.started("n", nil))
		m.counters(2500)
		m.before("SCAN", 2, source.Stop)
		m.want(1, "the import is incomplete, and can be repeated: gave up after 30s", "import", m.url)
	})
}

func TestCLThrottleAdoptsOnlyTheStateOfRedisCell(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.target, "SET counter 5 EX 60", "SET lasting 1800000000000000000", "SET text x EX 60", "WINDOW window 1 1h")
		for _, key := range []string{"counter", "lasting", "text", "window"} {
			if reply, err := m.target.Do(patience, "CL.THROTTLE", key, "9", "1", "1"); !strings.HasPrefix(fmt.Sprint(err), "WRONGTYPE") {
				t.Errorf("%s: %v, %v", key, reply, err)
			}
		}
		m.send(m.target, "SET far 1800000000000000000 EX 1000000") // under a limit that has been lowered since
		m.holds("CL.THROTTLE far 9 1 100", "[1 10 0 100 1000]")
	})
}

func TestThrottleContinuesFromTheStateOfRedisCell(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		for _, option := range []string{"", " ID x"} {
			m.send(m.target, "SET cell 1800000000000000000 EX 350") // four of ten units are missing
			if _, err := m.target.Do(patience, "THROTTLE", "cell", "10", "1/100s", "PEEK"); !strings.HasPrefix(fmt.Sprint(err), "WRONGTYPE") {
				t.Errorf("PEEK: %v", err)
			}
			m.holds("TYPE cell", "string")
			if got := fmt.Sprint(m.send(m.target, "THROTTLE cell 10 1/100s"+option)); !strings.HasPrefix(got, "[1 10 5 0 ") {
				t.Errorf("THROTTLE%s: %s, want 5 remaining", option, got)
			}
			m.send(m.target, "DEL cell")
		}
	})
}

func TestImportSelectsKeys(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.source, "MSET rl:a 1 rl:b 1 x,y 1 cache 1", "SELECT 2", "SET rl:c 1")
		m.imports(0, "3 copied", "--dry-run", "--match", "rl:*")
		m.imports(0, "4 copied", "--dry-run", "--match", "rl:*", "--match", "*:[ab]", "--match", "x,y")
		m.imports(0, "4 copied", "--dry-run", "--db", "0")
		m.want(0, `no key matches "typo*"`, "import", m.url, "--dry-run", "--match", "rl:*", "--match", "typo*")
		m.want(1, "no key of the source matches", "import", m.url, "--match", "typo*")
		m.want(2, "the pattern is empty", "import", m.url, "--match", "")
		m.want(2, "keys keep their database number", "import", m.url+"/2", "--db", "3")
		m.want(2, "database 2 of the source cannot be imported into database 0", "import", m.url+"/2", "--addr", "redis://"+m.node.Addr()+"/0")
		m.imports(0, "5 copied", "--dry-run", "--addr", "redis://"+m.node.Addr()+"/0")
		m.want(0, "as with /2 in its URL", "import", m.url, "--dry-run")
		m.want(1, "the same server", "import", "redis://"+m.node.Addr())
		for _, scheme := range []string{"", "valkey://", "redis+cluster://"} {
			m.want(0, "\n1 copied", "import", scheme+m.source.Addr()+"/2", "--dry-run")
		}
		m.url += "/2"
		m.imports(0, "1 copied")
	})
}

func TestImportWarnsOfKeysThatBreakAPolicy(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		m := singleMigration(b, nil)
		m.send(m.target, "POLICY SET api 1 1/h", "POLICY SET login 1 1/h")
		m.send(m.source, "MSET api:alice 1 login 1 logins:alice 1")
		m.want(0, `the counters of stint's policy "api"`, "import", m.url, "--dry-run")
		for _, want := range []string{"3 copied", "3 unchanged"} {
			if r := m.imports(0, want); !slices.Equal(r.Policies, []string{"api"}) {
				t.Errorf("%s: policies %q", want, r.Policies)
			}
		}
	})
}

func TestImportRefusesTheClusterPortAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		port := b.Addr()
		m := singleMigration(b, func(n *node) { n.Config.ClusterAddr = port })
		m.want(1, "stint's port for Redis Cluster clients", "import", m.url, "--addr", port)
	})
}

func TestImportNeverShowsThePasswordOfTheSource(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		source := b.started("redis", func(n *node) { n.Config.Password = "hunter2" })
		m := b.migration(source.Addr(), b.started("n", nil))
		m.send(m.source, "AUTH hunter2", "SET k 1")
		for _, c := range []struct {
			code int
			want string
			args []string
		}{
			{0, "1 copied", []string{"redis://:hunter2@" + source.Addr()}},
			{0, "1 unchanged", []string{"redis://default@" + source.Addr(), "--source-password-file", m.file("password", "hunter2\n")}},
			{1, "the source wants a password", []string{m.url}},
			{1, "does not accept the user and password", []string{m.url, "--source-password", "hunter22"}},
			{2, "--source-password-file", []string{m.url, "--source-password-file", filepath.Join(m.dir, "missing")}},
			{1, "no server listens", []string{"redis://:hunter2@" + b.Addr()}},
			{2, "percent-encode", []string{"redis://:hunter2/@" + source.Addr()}},
			{2, "the URL is not", []string{"hunter2@" + source.Addr()}},
			{2, "not shown", []string{m.url, "--source-password", "my", "hunter2"}},
		} {
			code, stdout, stderr := m.run(append([]string{"import"}, c.args...)...)
			if said := stdout + stderr; code != c.code || !strings.Contains(said, c.want) || strings.Contains(said, "hunter2") {
				t.Errorf("%q: exit code %d, want %d and %q:\n%s", c.args, code, c.code, c.want, said)
			}
		}
	})
}
