//go:build integration

package e2e

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestRestoreSetsAClockBackThatIsAhead(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"interval", "strict"} {
		t.Run(durability, func(t *testing.T) {
			t.Parallel()
			dir, cured, backup := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "b.db")
			s := start(t, "--dir", dir, "--durability", durability, "--debug-clock", strconv.FormatInt(time.Now().Add(8*time.Hour).UnixNano(), 10))
			c := s.Dial()
			c.Do("POLICY", "SET", "p", "5", "5/d", "BORROW", "50")
			c.Do("LIMIT", "p", "spent", "5")
			lent := c.Do("BORROW", "p", "lent", "id", "2", "TTL", "10m")
			c.Do("OVERRIDE", "SET", "p", "blocked", "BLOCK", "FOR", "1h")
			c.Do("SET", "k", "v", "EX", "3600")
			lentFor := c.Do("TTL", "p:lent").(int64)
			s.Stop()

			s = start(t, "--dir", dir, "--durability", durability)
			s.Dial().Do("GET", "k") // waits for the leader
			if code, out, _ := tool(t, "status", "--addr", s.Addr); code != 1 || !strings.Contains(out, "stint restore --reset-clock") {
				t.Errorf("status: exit code %d, %s", code, out)
			}
			if code, _, stderr := tool(t, "backup", backup, "--from", s.Addr); code != 0 {
				t.Fatal(stderr)
			}
			if _, out, _ := tool(t, "restore", backup, "--dir", t.TempDir()); !strings.Contains(out, "restore with --reset-clock") {
				t.Errorf("restore does not warn: %s", out)
			}
			if code, out, stderr := tool(t, "restore", backup, "--dir", cured, "--reset-clock"); code != 0 || !strings.Contains(out, "was set back") {
				t.Fatalf("restore: exit code %d, %s%s", code, out, stderr)
			}

			s = start(t, "--dir", cured, "--durability", durability)
			c = s.Dial()
			about := func(what string, got any, seconds int64) {
				t.Helper()
				if left, _ := got.(int64); left > seconds || left < seconds-300 {
					t.Errorf("%s is %v, want about %d", what, got, seconds)
				}
			}
			about("the TTL of a value", c.Do("TTL", "k"), 3600)
			about("the TTL of a spent bucket", c.Do("TTL", "p:spent"), 24*3600)
			about("the TTL of a bucket with a loan", c.Do("TTL", "p:lent"), lentFor)
			about("the wait of a block", c.Do("LIMIT", "p", "blocked").([]any)[3].(int64)/1000, 3600)
			if left := c.Do("LIMIT", "p", "lent", "0").([]any)[2]; left != int64(3) {
				t.Errorf("%v tokens remain beside the loan %v, want 3", left, lent)
			}
			statusOf(t, 0, "--addr", s.Addr)
		})
	}
}
