package upstream

import (
	"testing"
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
			if m.Run(b); string(b.Out) != c.want {
				t.Errorf("after %q and %q: %q, want %q", c.a, c.b, b.Out, c.want)
			}
		})
	}
}
