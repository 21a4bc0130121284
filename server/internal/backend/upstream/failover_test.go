package upstream

import (
	"testing"

	"github.com/stint-dev/stint/engine/store"
)

func TestARequestThatANodeHasNotAppliedGoesToTheNext(t *testing.T) {
	const down = "CLUSTERDOWN no leader"
	for _, c := range []struct{ a, b, want string }{
		{"-" + down, "", "+b\r\n"},
		{"*2\r\n+" + down + "\r\n+open", "", "+b\r\n"},
		{"*2\r\n+" + down + "\r\n+open", "-" + down, "+open\r\n"},
	} {
		inBubble(t, func(t *testing.T, m *mock) {
			m.replies(func(node string, words []string) string {
				if node == "a" && words[0] == "POLICY" {
					return "-" + down
				} else if words[0] == "HELLO" {
					return ""
				}
				return map[string]string{"a": c.a, "b": c.b}[node]
			})
			b := m.batch("LIMIT p k")
			m.Run(b)
			if string(b.Out) != c.want {
				t.Errorf("after %q and %q: %q, want %q", c.a, c.b, b.Out, c.want)
			}
		})
	}
}

func TestNoFailureModeAnswersAPartOfAResentRequest(t *testing.T) {
	const row = "\r\n*7\r\n$1\r\np\r\n:1\r\n:9\r\n:8\r\n:0\r\n:0\r\n+"
	for _, reason := range []string{"repeat", "open", "closed", "local"} {
		inBubble(t, func(t *testing.T, m *mock) {
			m.replies(func(_ string, words []string) string {
				if words[0] != "LIMITALL" {
					return ""
				}
				return "*4\r\n:1\r\n:-1\r\n:0\r\n*2" + row + "ok" + row + reason
			})
			for _, resent := range []bool{false, true} {
				b := m.batch("LIMITALL p j 1 ID a p k 1 ID a")
				b.Resent = resent
				m.Run(b)
				if (b.Outcome == store.Decided) != (!resent || reason == "repeat") {
					t.Errorf("%s, resent %t: outcome %d", reason, resent, b.Outcome)
				}
			}
		})
	}
}
