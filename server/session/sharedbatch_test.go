package session

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
)

// clusterAt is a cluster at a format level, without room for scripts.
type clusterAt struct {
	introspect.Cluster
	level int
}

func (c clusterAt) FormatLevel() int { return c.level }

func (clusterAt) Script(store.ScriptOp, ...[]byte) ([]byte, store.Outcome, string) {
	return []byte{0}, store.Decided, ""
}

func (c clusterAt) attach(s *introspect.Server) { s.Cluster, s.Scripts.Cluster = c, c }

func TestSharedBatchesThatAreNotDecided(t *testing.T) {
	const d, n, u = store.Decided, store.NotApplied, store.Unknown
	const multi, queued, ran, open = "MULTI;INCR a;EXEC;", "+OK\r\n+QUEUED\r\n", "+ran\r\n", "*5\r\n"
	for _, c := range []struct {
		level       int
		fates       []store.Outcome
		lines, want string
	}{
		{5, []store.Outcome{d, n}, multi + multi + "EVAL x 0", queued + ran + queued + ran + ran},
		{4, []store.Outcome{d, n}, multi + multi + "EVAL x 0", queued + ran + queued + unclear + ran},
		{5, []store.Outcome{n}, multi + multi + "PING", queued + strings.Repeat(down, 5)},
		{5, []store.Outcome{u}, multi + multi + "GET a", queued + unclear + queued + unclear + unclear},
		{5, []store.Outcome{d, n}, "GET a;PING;" + multi + "EVAL x 0", ran + "+PONG\r\n" + queued + unclear + unclear},
		{5, []store.Outcome{d, n}, "EVAL x 0;EVAL " + strings.Repeat("x", maxSharedBatchBytes) + " 0", ran + unclear},
	} {
		s, _, server := fated(t, policy.FailError, c.fates...)
		clusterAt{level: c.level}.attach(server)
		if got, end := send(s, strings.Split(c.lines, ";")...); got != c.want || end {
			t.Errorf("level %d, %v, %.80s: %q, want %q", c.level, c.fates, c.lines, got, c.want)
		}
	}

	s, _, server := fated(t, policy.FailOpen, n)
	clusterAt{level: 5}.attach(server)
	got, _ := send(s, strings.Split("THROTTLE k 5 1/s;"+multi+"THROTTLE k 5 1/s", ";")...)
	if !strings.HasPrefix(got, open) || !strings.HasSuffix(got, queued+down+down) {
		t.Errorf("with a failure mode: %q", got)
	}
}

func TestSharedBatchesBoundEachReply(t *testing.T) {
	s, _, server := fated(t, policy.FailError)
	clusterAt{level: 5}.attach(server)
	for _, s.maxOutput = range []int{6, 5} {
		if got, end := send(s, "EVAL x 0", "EVAL x 0"); end != (s.maxOutput == 5) || end != (got == "") {
			t.Errorf("at most %d bytes: %q, closed: %v", s.maxOutput, got, end)
		}
	}
}

func TestAScriptThatIsNotReplicatedTravelsAsText(t *testing.T) {
	s, _, server := fated(t, policy.FailError)
	clusterAt{level: 5}.attach(server)
	reply, _ := send(s, "SCRIPT LOAD return")
	sha := strings.Fields(reply)[1]
	if got, _ := send(s, "SCRIPT EXISTS "+sha); got != "*1\r\n:1\r\n" {
		t.Errorf("SCRIPT EXISTS: %q", got)
	}
	for _, want := range []string{"return", sha} {
		r := store.Request{Args: words("EVALSHA " + sha + " 0"), Cmd: server.Commands.Named([]byte("evalsha")).Index()}
		server.Scripts.WithText(&r)
		if string(r.Args[1]) != want {
			t.Errorf("the leader gets %q, want %q", r.Args, want)
		}
		server.Scripts.Pin(sha, "return")
	}
}
