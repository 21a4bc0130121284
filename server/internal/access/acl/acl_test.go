package acl_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

var table = introspect.NewTable(nil)

func usersOf(t testing.TB, text string) *acl.Users {
	t.Helper()
	us := acl.New(table, nil)
	us.Password = new(introspect.Password)
	set, err := us.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	us.Use(set)
	return us
}

func words(line string) [][]byte { return bytes.Fields([]byte(line)) }

// The package has special cases for these commands, which a rename would turn off.
func TestTablesNameCommandsThatExist(t *testing.T) {
	for _, name := range []string{"inspect", "usagescan", "unrecorded|get", "client|setinfo"} {
		if table.Named([]byte(name)) == nil {
			t.Errorf("there is no command %s", name)
		}
	}
}

func TestErrorsNameTheLineAndNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "1: there are no users",
		"# only a comment\n":                "1: there are no users",
		"user a on\n\nuser a off":           `3: user "a" is already defined on line 1`,
		"user a\r\n>s3cret":                 `2: want "user"`,
		"usr a on >s3cret":                  `1: want "user"`,
		"user":                              `1: want "user"`,
		"user >s3cret on":                   "1: want a name",
		"user a on s3cret":                  "1: word 4: unknown rule",
		"user a >my -S3cret!":               "1: word 4: stint has no such command",
		"user a -flushal":                   "1: word 3: -flushal: stint has no such command",
		"user a -blpopp":                    "stint has no such command",
		"user a +client|nope":               "+client|nope: stint has no such command",
		"user a +@limiters":                 "+@limiters: there is no such category",
		"user a +select|0":                  "first argument are not supported",
		"user a (+get ~b)":                  "selectors are not supported",
		"user a on # s3cret":                "a comment needs a line of its own",
		"user a #s3cret":                    "64 hexadecimal digits",
		"user a on >":                       "the password is empty",
		"user a >x <s3cret":                 "no such password",
		"user a ~* ~b":                      "after ~* or allkeys has no effect",
		"user a allchannels &b":             "after &* or allchannels has no effect",
		"user a %X~b":                       "want ~pattern",
		"user a ~":                          "want ~pattern",
		"user a >s3cret\u00a0~b":            "invisible character U+00A0",
		"user a >s3cret\xe9":                "not UTF-8",
		strings.Repeat("user a +get ", 1e4): "longer than 65536 bytes",
	} {
		_, err := acl.New(table, nil).Parse(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(strings.ToLower(err.Error()), "s3cret") {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
	}
}

func TestAFileReadsAsPeopleSaveIt(t *testing.T) {
	const clean = "# users\nuser a on >pé ~api:* +@limiter\nuser b off\n"
	want := usersOf(t, clean).Current().Find("a").Line()
	for _, text := range []string{
		strings.TrimSpace(clean), strings.ReplaceAll(clean, "\n", " \r\n\r\n  "),
		strings.ReplaceAll(clean, "\n", "\r"), strings.ReplaceAll(clean, " ", " \t "), strings.Replace(clean, "on", "ON", 1),
	} {
		if set := usersOf(t, text).Current(); set.Len() != 2 || set.Find("a").Line() != want {
			t.Errorf("%q gives %s", text, set.Find("a").Line())
		}
	}
}

func TestReadRefusesALargeFileAndTwoDefaultPasswords(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.acl")
	for text, want := range map[string]string{strings.Repeat("\n", 5<<20): "larger than 4 MiB", "user default on >a": "remove one of them"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := acl.New(table, nil).Read(path, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestCheck(t *testing.T) {
	for rules, calls := range map[string]map[string]string{
		"~api:* +@limiter +@connection": {
			"LIMIT api alice": "", "LIMIT apx a": "key apx:a", "LIMIT ap i:a": "key ap:i:a", "INSPECT api": "key api", "LIMIT other alice": "key other:alice", "LIMIT token-bucket:9:9/s api:a": "key token-bucket:9:9/s:api:a",
			"LIMITALL api a 1 ID x api b 1": "", "LIMITALL api a 1 ID x other b 1": "key other:b", "LIMITALL api a 1 api ID 1 x y 1": "key x:y",
			"LIMITALL api a 1 ID x MAXWAIT 1s TTL 1m": "", "LIMITALL api a 1 ID x ttl 1m maxwait 1s": "", "LIMITALL api a 1 TTL b 1": "key TTL:b",
			"CHECK api a 1 api b 1 MAXWAIT 1s ID x TTL 1m": "", "CHECK api a 1 other b 1 ID x": "key other:b", "CHECK api a 1 TTL b 1": "key TTL:b",
			"CHECK api a 1 ID x UNLESSBLOCKED ::1 WITH MODES": "", "CHECK api a 1 WITH MODES 1": "key WITH:MODES",
			"LIMITALL api a 1 ID x MAXWAIT 1s TTL 1m UNLESSBLOCKED ::1": "", "LIMITALL api a 1 UNLESSBLOCKED b 1": "key UNLESSBLOCKED:b",
			"LIMITALL api a 1 ID x TTL b 1 TTL 1m": "key TTL:b", "SETTLE api:a x 1 api:b x 1": "", "SETTLE api:a x 1 b x 1": "key b",
			"SETTLE api:a x 1 api:b x 1 REPORT": "", "SETTLE api:a x 1 b x 1 REPORT": "key b",
			"USAGE api a": "", "USAGE other a": "key other:a", "USAGESCAN api 0": "command usagescan",
			"REFUND api:a 1": "", "THROTTLE b 1 1/s": "key b", "POLICY GET api": "", "RAFT LEADER": "", "SENTINEL MASTERS": "",
			"POLICY SET api 9 9/s": "command policy|set", "OVERRIDE SET api a OPEN": "command override|set", "DEL api:a": "command del",
			"FLUSHALL": "command flushall", "CONFIG SET requirepass x": "command config|set", "ENFORCE a b c d e f g h i": "command enforce",
		},
		"~* +usagescan": {"UNRECORDED GET api": "", "UNRECORDED HELP": "command unrecorded|help"},
		"~api:* ~quota@pro:* +@limiter": {
			"LIMIT api@pro a": "", "CHECK api@pro a 1 api@ b 1": "", "BORROW api@pro a id 1": "", "LIMIT quota@pro a": "key quota:a",
			"LIMIT quota@:api a": "key quota:a", "GRANT api a 5 ID x": "command grant",
		},
		"~api:* ~own:* %R~seen:* +borrow": {
			"BORROW api a id 1 COUNTER own:a": "", "BORROW api a id 1 COUNTER other:a": "key other:a", "BORROW api a id 1 COUNTER seen:a": "key seen:a",
			"BORROW api a id 1 USED 1": "", "BORROW api a id 1 USED 1 counter other:a": "key other:a", "BORROW api a id 1 COUNTER": "",
			"BORROW api a id 1 COUNTER own:a COUNTER other:a": "key other:a", "BORROW other a id 1 COUNTER own:a": "key other:a",
		},
		"~* +@all -@dangerous": {"GRANT quota a 5 ID x": "command grant"},
		"~* +@write -@admin":   {"GRANT quota a 5 ID x": "command grant"},
		"~quota:* %R~api:* +@connection -@admin +grant +usage": {
			"GRANT quota a 5 ID x": "", "USAGE quota@pro a": "", "GRANT api a 5 ID x": "key api:a", "OVERRIDE SET quota a OPEN": "command override|set",
		},
		"~api:* +limit +limitall": {
			"LIMIT api a": "", "HELLO 3": "", "REFUND api:a 1": "command refund", "THROTTLE api:a 9 9/s": "command throttle",
			"THROTTLE api:a 9 9/s PEEK": "command throttle",
		},
		"%R~api:* +@read": {
			"LIMIT api a PEEK": "", "LIMIT api a 1 PEEK FROM ::1": "", "LIMIT api a FROM ID PEEK ::1": "command limit", "LIMIT api a 1 FROM ::1 peek": "", "WINDOW api:a 1 1s LOG PEEK": "", "LIMIT other a PEEK": "key other:a",
			"LIMIT api PEEK": "command limit", "LIMIT api a ID PEEK": "command limit", "LIMIT api a": "command limit",
			"ACQUIRE api:a 1 1s PEEK": "command acquire", "OVERRIDE GET api 10.0.0.0/8": "", "REFUSALS b": "key b", "REFUSALS FIND b": "",
			"REFUSALS FIND COUNT 1": "key FIND",
		},
		"~api:a* ~api:10.* ~all:* +@all": {
			"OVERRIDE SET api ann OPEN": "", "OVERRIDE DEL api bob": "key api:bob", "OVERRIDE SET api 10.0.0.0/1 OPEN": "key api:*",
			"OVERRIDE SET all ::/0 OPEN": "", "POLICY DEL api": "key api:*", "POLICY DEL all": "", "FLUSHDB": "key *", "RAFT BACKUP": "key *",
		},
		`~api: ~p*\* ~q:?* +@all`: {"POLICY DEL api": "key api:*", "POLICY DEL p": "key p:*", "POLICY DEL q": "key q:*"},
		"%R~* +@all": {"SHARDS LIST": "", "SHARDS ADD a:1": "key *", "SHARDS REBALANCE": "key *", "SHARDS REMOVE 2 LOST": "key *", "SHARDS STOP": "key *",
			"RAFT BACKUP": "", "FLUSHALL": "key *", "LIMIT api a": "key api:a", "DEBUG RESET": "key *",
			"RAFT RESTORE": "key *", "RAFT RECOVER CONFIRM": "key *"},
		"%R~* +@all -@write": {"RAFT BACKUP": "", "RAFT RESTORE COMMIT": "command raft|restore", "RAFT RECOVER CONFIRM": "command raft|recover"},
		"~* +@all -@write":   {"RAFT BACKUP": "", "RAFT RESTORE COMMIT": "command raft|restore", "RAFT RECOVER CONFIRM": "command raft|recover"},
		"~* +@admin":         {"RAFT RESTORE COMMIT": "", "RAFT RECOVER CONFIRM": ""},
		"~* &a* +@all -client|kill -shutdown -@array": {"PUBLISH ab c": "", "SUBSCRIBE ab c": "channel c", "PSUBSCRIBE a*": "", "PSUBSCRIBE ab*": "channel ab*", "CLIENT KILL x": "command client|kill"},
		"~* +@all reset +get ~a":                      {"GET a": "", "GET b": "key b", "DEL a": "command del"},
	} {
		u := usersOf(t, "user u "+rules).Current().Find("u")
		for call, want := range calls {
			cmd, _ := table.Find(words(call))
			got := ""
			if d := u.Check(cmd, words(call)); d != nil {
				got = d.Reason.String() + " " + d.Object
			}
			if got != want {
				t.Errorf("%s: %s: %q, want %q", rules, call, got, want)
			}
		}
	}
}

func TestADenialNamesACommandButNoKeyOrChannel(t *testing.T) {
	for reason, want := range map[acl.Reason]string{
		acl.NoCommand: "User app has no permissions to run the 'get' command",
		acl.NoKey:     "No permissions to access a key",
		acl.NoChannel: "No permissions to access a channel",
	} {
		denial := acl.Denial{Reason: reason, Object: "get", User: "app"}
		if got := denial.Text(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

var usualCalls = []string{"LIMIT api alice", "LIMITALL api a 1 api b 1", "THROTTLE api:a 9 9/s 1", "EVALSHA x 1 api:a b", "MSET api:a 1 api:b 2", "PUBLISH news x"}

func BenchmarkCheck(b *testing.B) {
	u := usersOf(b, "user u ~api:* &news +@all").Current().Find("u")
	for _, call := range usualCalls {
		args := words(call)
		cmd, _ := table.Find(args)
		b.Run(cmd.Name, func(b *testing.B) {
			for b.Loop() {
				u.Check(cmd, args)
			}
		})
	}
}

func login(us *acl.Users, name, password, from string) error {
	_, err := us.Login([]byte(name), []byte(password), from, acl.Client{})
	return err
}

func TestLogin(t *testing.T) {
	us := usersOf(t, fmt.Sprintf("user a on >one #%X >gone <gone\nuser b off >one\nuser c on nopass\nuser d on", sha256.Sum256([]byte("two"))))
	for pair, want := range map[[2]string]bool{
		{"a", "one"}: true, {"a", "two"}: true, {"a", "gone"}: false, {"A", "one"}: false, {"b", "one"}: false, {"c", "any"}: true,
		{"d", ""}: false, {"default", ""}: false, {"", ""}: false, {"e", "one"}: false,
	} {
		if err := login(us, pair[0], pair[1], ""); (err == nil) != want {
			t.Errorf("%q: %v", pair, err)
		}
	}
	if us.Open() {
		t.Error("a file without default leaves the server open")
	}
	us.Password.(*introspect.Password).Set([]byte("root"))
	if login(us, "default", "root", "") != nil || login(us, "default", "one", "") == nil || login(us, "", "root", "") == nil {
		t.Error("requirepass does not govern the default user")
	}
}

func TestTheServerIsOpenOnlyIfTheDefaultUserIsOnWithoutAPassword(t *testing.T) {
	for rules, want := range map[string]bool{"on nopass": true, "off nopass": false, "on >secret": false, "on": false} {
		if got := usersOf(t, "user default "+rules).Open(); got != want {
			t.Errorf("%s: open is %v, want %v", rules, got, want)
		}
	}
}

func TestGuessingIsSlowOnAnyNumberOfConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		us, begun := usersOf(t, "user a on >right\nuser b on >right"), time.Now()
		var guessers sync.WaitGroup
		for i := range 100 {
			guessers.Go(func() {
				for n := range 8 {
					if err := login(us, "a", fmt.Sprint(i, n), fmt.Sprintf("[2001:db8::%d]:%d", i, 1000+i)); !errors.Is(err, acl.ErrWrongPass) {
						t.Error(err)
					}
				}
			})
		}
		synctest.Wait()
		// Slots are shared by chance, so it is enough that most others do not wait.
		atOnce := 0
		for i := range 10 {
			asked := time.Now()
			if login(us, "a", "right", fmt.Sprintf("10.0.0.%d:1", i)) == nil && time.Since(asked) == 0 {
				atOnce++
			}
		}
		asked := time.Now()
		if err := login(us, "a", "right", "[2001:db8::1]:1"); err != nil || time.Since(asked) < time.Second || atOnce < 7 {
			t.Errorf("the right password does not wait its turn: %v after %v; %d others at once", err, time.Since(asked), atOnce)
		}
		guessers.Wait()
		if took := time.Since(begun); took < 9800*time.Millisecond || took > 10*time.Second {
			t.Errorf("800 guesses took %v, want 80 a second", took)
		}

		refused := make(chan error, 1000)
		for i := range cap(refused) {
			guessers.Go(func() { refused <- login(us, "b", fmt.Sprint(i), "10.1.0.1:1") })
		}
		begun = time.Now()
		guessers.Wait()
		close(refused)
		compared := 0
		for err := range refused {
			if errors.Is(err, acl.ErrWrongPass) {
				compared++
			}
		}
		if most := 9 + int(time.Since(begun)*80/time.Second); compared > most {
			t.Errorf("of a flood, %d guesses were compared in %v", compared, time.Since(begun))
		}
	})
}

func TestClientsWithAnOutdatedPasswordDelayNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		us := usersOf(t, "user a on >right")
		var stale sync.WaitGroup
		for i := range 300 {
			stale.Go(func() {
				for range 20 {
					if err := login(us, "a", fmt.Sprint("stale", i%3), "10.0.0.1:1"); !errors.Is(err, acl.ErrWrongPass) {
						t.Error(err)
					}
				}
			})
		}
		synctest.Wait()
		asked := time.Now()
		if err := login(us, "a", "right", "10.0.0.1:1"); err != nil || time.Since(asked) > 0 {
			t.Errorf("%v after %v", err, time.Since(asked))
		}
		stale.Wait()
		set, _ := us.Parse("user a on >stale1")
		us.Use(set)
		if login(us, "a", "stale1", "10.0.0.1:1") != nil {
			t.Error("a password that was sent too early stays wrong")
		}
	})
}

// FuzzParse checks that what ACL LIST shows of a user, and what a follower forwards, means the same as its line.
func FuzzParse(f *testing.F) {
	f.Add("user a on >p ~api:* %R~b %W~b* &c +@limiter -refund +client -client|kill\n# x\nuser default off", "LIMIT api a")
	f.Add("user a nopass allkeys allchannels allcommands -@dangerous reset +get %R~* %W~*", "GET a")
	f.Add("user a +@all ~[a-c]* -policy +policy|set", "POLICY SET a 1 1/s")
	f.Add("user a +@all ~a*", "EVAL x 2 a")
	us := acl.New(table, nil)
	f.Fuzz(func(t *testing.T, text, call string) {
		set, err := us.Parse(text)
		if err != nil {
			return
		}
		cmd, _ := table.Find(words(call))
		for name, u := range set.All() {
			listed, err := us.Parse(u.Line())
			if err != nil && len(u.Line()) > 64<<10 {
				continue // hashes are longer than most passwords
			}
			sent, err2 := us.Forwarded(name, u.String())
			if err != nil || err2 != nil || listed.Find(name).Line() != u.Line() {
				t.Fatalf("%q does not read back: %v, %v", u.Line(), err, err2)
			}
			for _, same := range []*acl.User{listed.Find(name), sent.(*acl.User)} {
				for _, c := range table.All {
					if same.Runs(c) != u.Runs(c) {
						t.Fatalf("%q differs on %s", u.Line(), c.FullName())
					}
				}
				if cmd != nil && (same.Check(cmd, words(call)) == nil) != (u.Check(cmd, words(call)) == nil) {
					t.Fatalf("%q differs on %q", u.Line(), call)
				}
			}
		}
	})
}

func TestRulesForCommandsThatOnlyRedisHasLoad(t *testing.T) {
	for _, rules := range []string{
		"-blpop", "-BLPOP -xadd -VADD -pfadd -geoadd -fcall", "+blpop +shutdown", "-xgroup|create -client|tracking -cluster|reset -object|freq -script|debug",
	} {
		if _, err := acl.New(table, nil).Parse("user app on >example ~rl:* +@all -@dangerous " + rules); err != nil {
			t.Errorf("%s: %v", rules, err)
		}
	}
}
