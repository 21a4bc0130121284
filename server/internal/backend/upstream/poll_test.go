package upstream

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
	"github.com/stint-dev/stint/server/rules"
)

// sinceReply is a reply to POLICY LIST SINCE with some pairs of fields, and with that many policies unless it is below 0.
func sinceReply(policies int, fields ...string) string {
	w := resp.Writer{Proto: resp.RESP2}
	if policies < 0 {
		w.Array(len(fields))
	} else {
		fields = append(fields, "policies")
		w.Array(len(fields) + 1)
	}
	for _, f := range fields {
		w.BulkString(f)
	}
	if policies >= 0 {
		w.Array(policies)
	}
	for i := range policies {
		w.Value(resp.Map{"name", fmt.Sprint("p", i), "source", "file", "spec", "token-bucket 1 1/d", "padding", strings.Repeat(" ", 4096)})
	}
	return strings.TrimSuffix(string(w.B), "\r\n")
}

// revisionReply has a whole revision with these packed rules.
func revisionReply(token, packed string, policies int) string {
	return sinceReply(policies, "token", token, "time", "2030-01-01T00:00:00Z", "author", "ann\r\nupstream_up:0", "source", "apply", "rules", packed, "envoy-rules", "")
}

func packedRule(name string) string {
	text := "rules: [{name: " + name + ", key: ip, policy: p0}]"
	return (&revision.Document{Files: []revision.File{{Name: "rules.yaml", Text: []byte(text)}}}).Packed()
}

func followsRules(o *Options) {
	o.Follows, o.Rules = revision.RuleKinds[:], new(rules.Catalog)
	o.Rules.Requests, _ = rules.OpenRequests("", o.Log) // without a path there is no error
	o.Rules.Envoy, _ = rules.OpenEnvoy("", o.Log)
	o.Rules.Follow(revision.NewView(o.Keyspace))
}

// tell makes node b answer every POLICY LIST SINCE with f, and waits until the sidecar has asked it.
func (m *mock) tell(f func(words []string) string) {
	m.replies(func(node string, words []string) string {
		if node == "a" {
			return "cut"
		} else if words[0] == "POLICY" && len(words) > 3 {
			return f(words[3:])
		}
		return ""
	})
	time.Sleep(2 * pollInterval)
}

func (m *mock) always(reply string) { m.tell(func([]string) string { return reply }) }

func (m *mock) wantRule(t *testing.T, name string, number uint64) {
	t.Helper()
	all, got := m.o.Rules.Requests.Rules(), m.Status().Revision.Number
	if len(all) != 1 || all[0].Name != name || got != number {
		t.Errorf("revision %d with the rules %v, want %d with %s", got, all, number, name)
	}
}

func TestBadRepliesKeepTheRules(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.always(revisionReply("1-a", "\x01damaged", 1))
		if _, unknown := m.o.Rules.Requests.Missing(); unknown == "" || !strings.Contains(m.NotReady(), "the rules of revision 1 cannot be read") {
			t.Errorf("without earlier rules: %q, and not ready because %q", unknown, m.NotReady())
		}
		m.always(revisionReply("2-a", packedRule("good"), 1))
		if s := m.Status(); m.NotReady()+s.RulesProblem+s.RecentError != "" || s.Revision.Author != "ann??upstream_up:0" {
			t.Errorf("%+v", s)
		}
		good := revisionReply("3-a", packedRule("bad"), 1)
		for _, reply := range []string{
			"+OK", "*0", "$-1", "-ERR wrong number of arguments", "-ERR the stored configuration cannot be read", sinceReply(-1, "token", "3-a"), sinceReply(1, "token", "3-a"),
			revisionReply("three", "", 1), revisionReply("3-"+strings.Repeat("a", maxToken), "", 1), revisionReply("3-a", "", -1),
			strings.Replace(good, "2030", "20x0", 1), strings.Replace(good, "\nrules\r", "\nrulez\r", 1),
		} {
			before := m.Status().Errors
			m.always(reply)
			m.wantRule(t, "good", 2)
			if m.Status().Errors == before || m.Down() != "" {
				t.Errorf("%.60q is no error, or the node is given up: %s", reply, m.Down())
			}
		}
		invalid := &revision.Document{Files: []revision.File{{Name: "r", Text: []byte("rules: [{of: a later release}]")}}}
		for i, packed := range []string{"\x02newer", invalid.Packed(), strings.Repeat("\x01", 9<<20)} {
			once := revisionReply(fmt.Sprint(3+i, "-a"), packed, 0)
			m.tell(func(words []string) string {
				if words[0] == fmt.Sprint(3+i, "-a") {
					return sinceReply(0, "token", words[0])
				}
				return once
			})
			m.wantRule(t, "good", uint64(3+i))
			if !strings.Contains(m.Status().RulesProblem, "cannot be read") || m.NotReady() != "" || m.o.Keyspace.Begin(0).RetiredPolicy([]byte("p0")) == nil {
				t.Errorf("document %d: %+v", i, m.Status())
			}
		}
	}, followsRules)
}

func TestOnlyTheFirstShardTakesASidecarBack(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.always(revisionReply("5-a", packedRule("new"), 1))
		lagging := func(first string) {
			m.tell(func(words []string) string {
				if words[len(words)-1] == "FIRST" {
					return first
				}
				return sinceReply(-1, "token", "4-a")
			})
		}
		for _, first := range []string{sinceReply(-1, "token", "5-a"), "-CLUSTERDOWN shard 1 is down"} {
			lagging(first)
			m.wantRule(t, "new", 5)
			if m.Status().Errors != 0 || m.Down() != "" {
				t.Errorf("%+v", m.Status())
			}
		}
		lagging(revisionReply("4-a", packedRule("restored"), 1))
		m.wantRule(t, "restored", 4)
	}, followsRules)
}

func TestALongListOfPoliciesDelaysNoRevision(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		var lists atomic.Int64
		at := func(token, rule string) {
			m.tell(func(words []string) string {
				if words[0] == token && len(words) == 1 {
					return sinceReply(-1, "token", token)
				}
				lists.Add(1)
				return revisionReply(token, packedRule(rule), 500)
			})
		}
		at("1-a", "first")
		time.Sleep(10 * time.Second)
		at("2-a", "second")
		m.wantRule(t, "second", 2)
		if lists.Load() != 2 {
			t.Errorf("2 MiB of policies were read %d times", lists.Load())
		}
		time.Sleep(31 * time.Second)
		if lists.Load() != 3 {
			t.Errorf("they were read %d times", lists.Load())
		}
	}, followsRules)
}

func TestAPolicyOfALaterReleaseIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.always(revisionReply("1-a", packedRule("good"), 1))
		m.always(strings.Replace(revisionReply("2-a", packedRule("good"), 1), "token-bucket", "later-bucket", 1))
		m.wantRule(t, "good", 2)
		if s := m.Status(); !strings.Contains(s.RecentError, "cannot read the policy 'p0', so upgrade the sidecar") || m.Down() != "" {
			t.Errorf("%+v", s)
		}
		if m.o.Keyspace.Begin(0).RetiredPolicy([]byte("p0")) == nil {
			t.Error("the earlier definition of the policy is gone")
		}
	}, followsRules)
}

func TestEnforceCarriesTheRevision(t *testing.T) {
	inBubble(t, func(t *testing.T, m *mock) {
		m.always(revisionReply("7-a", packedRule("kept"), 1))
		m.replies(func(_ string, words []string) string {
			switch words[0] {
			case "ENFORCE":
				return "+" + words[1]
			case "POLICY":
				return sinceReply(1, "token", "7-a")
			}
			return ""
		})
		m.want(t, "ENFORCE open together p0 k 1 default c a i", store.Decided, "+open@7|", 0)
	}, followsRules)
}

func FuzzSinceReply(f *testing.F) {
	f.Add(revisionReply("2-a", packedRule("a"), 0) + "\r\n")
	f.Add("*4\r\n+token\r\n+0\r\n+policies\r\n*1\r\n*4\r\n+name\r\n+p\r\n+spec\r\n+1 1/s\r\n")
	f.Fuzz(func(t *testing.T, reply string) {
		ks, _ := engine.New(engine.Options{})
		o := Options{Keyspace: ks, Log: slog.New(slog.DiscardHandler)}
		followsRules(&o)
		s := New(o)
		defer s.Close()
		s.applyPollResult(parseListSinceReply([]byte(reply), revision.NoToken, o.Follows))
		if state := revision.Decode(ks.Attachments()); state.Err != nil || state.Current.Number != s.following.Load().number {
			t.Errorf("%+v is stored for %+v", state, s.following.Load())
		}
	})
}
