//go:build integration && unix

package e2e

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestABackupOfABusyServerIsOfOneMoment spends a unit of each key, in order and again and
// again, while the backup is made. So at any moment the first keys have the same number of
// units left, and the others have one more.
func TestABackupOfABusyServerIsOfOneMoment(t *testing.T) {
	t.Parallel()
	const keys = 20_000
	for _, durability := range []string{"interval", "none"} {
		t.Run(durability, func(t *testing.T) {
			s := start(t, "--dir", t.TempDir(), "--durability", durability)
			c := s.Dial()
			spend(c, "a", keys, 1)
			backup := filepath.Join(t.TempDir(), "b.db")
			busy, err := net.Dial("tcp", s.Addr)
			if err != nil {
				t.Fatal(err)
			}
			defer busy.Close()
			var round strings.Builder
			for i := range keys {
				round.WriteString(command("THROTTLE", "a:"+strconv.Itoa(i), "1000", "1/h"))
			}
			begun := make(chan struct{})
			go func() {
				for n := 0; ; n++ {
					if _, err := io.WriteString(busy, round.String()); err != nil {
						return // the test is over
					}
					if n == 0 {
						close(begun)
					}
				}
			}()
			go io.Copy(io.Discard, busy)
			<-begun
			code, stdout, stderr := tool(t, "backup", backup, "--from", s.Addr)
			if code != 0 || !strings.Contains(stdout, " 20000 keys") {
				t.Fatalf("exit code %d, %s%s", code, stdout, stderr)
			}
			dir := t.TempDir()
			if code, _, stderr := tool(t, "restore", backup, "--dir", dir); code != 0 {
				t.Fatalf("restore: exit code %d, %s", code, stderr)
			}
			c = start(t, "--dir", dir).Dial()
			var b strings.Builder
			for i := range keys {
				b.WriteString(command("THROTTLE", "a:"+strconv.Itoa(i), "1000", "1/h", "0"))
			}
			c.Raw(b.String())
			first, last := int64(0), int64(0)
			for i := range keys {
				units := c.Reply().([]any)[2].(int64)
				if i == 0 {
					first, last = units, units
				}
				if units < last || units > first+1 || units > 999 {
					t.Fatalf("key %d has %d units left, the one before %d, the first %d", i, units, last, first)
				}
				last = units
			}
		})
	}
}

// TestWhatTheFirstFormatsHoldIsRead opens folders and backups that were written before
// anything about their format had changed: ten keys with 7 units taken (3 in the cluster's
// backup, which was made in between) and a policy.
func TestWhatTheFirstFormatsHoldIsRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", "testdata/format1.tar.gz", "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for from, to := range map[string]string{"cluster.stint": "cluster", "single.db": "single"} {
		if code, _, stderr := tool(t, "restore", filepath.Join(dir, from), "--dir", filepath.Join(dir, to)); code != 0 {
			t.Fatalf("restore %s: exit code %d, %s", from, code, stderr)
		}
	}
	for _, c := range []struct {
		folder, durability string
		left               int64
	}{
		{"interval", "interval", 993}, {"interval", "strict", 993}, {"strict", "strict", 993}, {"cluster", "strict", 997}, {"single", "interval", 993},
	} {
		t.Run(c.folder+" "+c.durability, func(t *testing.T) {
			args := []string{"--dir", filepath.Join(dir, c.folder), "--debug-clock", "1700000000000000000"}
			open := start
			if c.durability == "strict" {
				open = func(t *testing.T, args ...string) *Server { return strict(t, args[1], args[2:]...) }
			}
			s := open(t, args...)
			left(s.Dial(), "a", 10, c.left)
			if got := fmt.Sprint(s.Dial().Do("POLICY", "GET", "api")); !strings.Contains(got, "100/m") {
				t.Errorf("the policy is %s", got)
			}
			s.Stop()
		})
	}
}
