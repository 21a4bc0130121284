//go:build compat && unix

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOlderClusterGainsUsers wants a leader that knows no users to decide for a limited one, but to run nothing that it would
// have to check.
func TestOlderClusterGainsUsers(t *testing.T) {
	eachReleaseCostly(t, mixesBelow(usersLevel), func(t *testing.T, old *build) {
		file := filepath.Join(t.TempDir(), "users.acl")
		must(t, os.WriteFile(file, []byte("user default on nopass ~* &* +@all\nuser app on >pw ~api:* +@all\n"), 0o600))
		d := newCluster(t).start(old)
		d[0].do("POLICY SET api 5 1/d; SET hidden 1")
		d[0].flags = append(d[0].flags, "--aclfile", file)
		d.replace(d[0], current)
		d.lead(d[1])
		const script = "EVAL return(redis.call('del','hidden')) 0"
		for line, want := range map[string]string{
			"AUTH app pw; LIMIT api a": "[1 5 4 ",
			"AUTH app pw; DEL hidden":  "NOPERM",
			"AUTH app pw; " + script:   "same version",
			"AUTH app pw; KEYS *":      "same version",
			"EVAL return(7) 0":         "7 <nil>",
		} {
			if got := fmt.Sprintln(d[0].try(line)); !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", line, got, want)
			}
		}
		d.replace(d[2], current)
		d.lead(d[2])
		if _, err := d[0].try("AUTH app pw; " + script); !strings.Contains(fmt.Sprint(err), "ACL failure in script") {
			t.Errorf("under a new leader, before the format level rises: %v", err)
		}
		if got := fmt.Sprint(d[1].do("EXISTS hidden")); got != "1" {
			t.Errorf("EXISTS hidden: %s", got)
		}
	})
}
