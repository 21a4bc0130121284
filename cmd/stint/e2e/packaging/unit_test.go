//go:build unix

package packaging

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// setting is the last value that the unit gives a name.
func setting(t *testing.T, name string) string {
	t.Helper()
	all := regexp.MustCompile(`(?m)^`+name+`=(.*)$`).FindAllStringSubmatch(read(t, "cmd/stint/package/stint.service"), -1)
	if all == nil {
		t.Fatalf("the unit has no %s", name)
	}
	return all[len(all)-1][1]
}

// TestTheUnitLetsTheServerStop holds the unit to the server's own limits.
func TestTheUnitLetsTheServerStop(t *testing.T) {
	// shutdownTimeout in cmd/stint/signals.go, after which the server ends by itself.
	own := regexp.MustCompile(`shutdownTimeout +=[ ]*(\d+) \* time\.Millisecond`).FindStringSubmatch(read(t, "cmd/stint/signals.go"))
	if own == nil {
		t.Fatal("cmd/stint/signals.go has no shutdownTimeout in milliseconds")
	}
	limit, err := time.ParseDuration(own[1] + "ms")
	if err != nil {
		t.Fatal(err)
	}
	if stop, err := time.ParseDuration(setting(t, "TimeoutStopSec")); err != nil || stop < limit+2*time.Second {
		t.Errorf("TimeoutStopSec is %s, the server may take %v", setting(t, "TimeoutStopSec"), limit)
	}
	for name, want := range map[string]string{
		"KillSignal": "SIGTERM", "RestartPreventExitStatus": "2", "StateDirectory": "stint", "Type": "notify", "NotifyAccess": "main",
		"ExecReload": "/bin/kill -HUP $MAINPID", "ExecStart": "/usr/bin/stint --config /etc/stint/stint.yaml",
	} {
		if got := setting(t, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	// The runtime reads the length of the queue of connections there.
	if strings.Contains(read(t, "cmd/stint/package/stint.service"), "\nProcSubset=pid") {
		t.Error("ProcSubset=pid hides /proc/sys/net/core/somaxconn from the server")
	}
	maxClients := regexp.MustCompile("`--max-clients N` .*? `(\\d+)` \\|").FindStringSubmatch(read(t, "docs/reference/options.md"))
	if maxClients == nil {
		t.Fatal("docs/reference/options.md has no default of --max-clients")
	}
	clients, err1 := strconv.Atoi(maxClients[1])
	files, err2 := strconv.Atoi(setting(t, "LimitNOFILE"))
	if err1 != nil || err2 != nil || files < clients+64 {
		t.Errorf("LimitNOFILE is %s, for %s clients", setting(t, "LimitNOFILE"), maxClients[1])
	}
}
