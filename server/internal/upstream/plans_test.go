package upstream

import "testing"

func TestANodeIsAskedOnceWhetherItHasPlans(t *testing.T) {
	for reply, want := range map[string]bool{
		"-ERR unknown command 'GRANT', with args beginning with: ": true,
		"-ERR wrong number of arguments for 'grant' command":       false,
	} {
		inBubble(t, func(t *testing.T, m *mock) {
			asked := 0
			m.replies(func(_ string, words []string) string {
				if words[0] != "GRANT" {
					return ""
				}
				asked++
				return reply
			})
			if first, second := m.LacksPlans(), m.LacksPlans(); first != want || second != want || asked != 1 {
				t.Errorf("after %q: %v and %v, asked %d times", reply, first, second, asked)
			}
		})
	}
}
