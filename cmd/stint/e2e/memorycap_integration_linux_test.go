//go:build integration && !race

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// underCap runs a server with 320 MiB of data at most, and with the given variables. Small stacks keep the threads of
// a build with cgo from taking much of that.
func underCap(t *testing.T, env string, args ...string) *Server {
	t.Helper()
	s := launchBy(t, []string{"sh", "-c", `ulimit -c 0 && ulimit -s 512 && ulimit -d 327680 && GOMAXPROCS=2 ` + env + ` exec "$0" "$@"`}, args...)
	s.awaitListening()
	return s
}

func TestDefaultFlagsSurviveAMemoryCap(t *testing.T) {
	t.Parallel()
	dir, value := t.TempDir(), strings.Repeat("x", 100_000)
	s := underCap(t, "", "--dir", dir)
	c := s.Dial()
	c.Do("THROTTLE", "spent", "1", "1/d")
	var reply any
	stored := 0
	for ; stored < 4000 && !strings.Contains(fmt.Sprint(reply), "OOM "); stored++ {
		reply = c.Do("SET", strconv.Itoa(stored), value)
	}
	expectError(t, reply, "OOM ")
	// Go beyond the default, as a release without one could.
	c.Do("CONFIG", "SET", "maxmemory", "0")
	s.AwaitLog("--max-memory allows more than the memory cap holds")
	for i := range stored / 2 {
		c.Do("SET", "more"+strconv.Itoa(i), value)
	}
	s.Kill()

	c = underCap(t, "", "--dir", dir).Dial()
	expect(t, c.Do("DBSIZE"), int64(stored+stored/2))
	expect(t, c.Do("THROTTLE", "spent", "1", "1/d").([]any)[0], int64(0))
	c.Do("SET", "new", value)
	expect(t, c.Do("STRLEN", "new"), int64(len(value)))
}

func TestTheUnitRestartsAServerThatRanOutOfMemory(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("../package/stint.service")
	if err != nil {
		t.Fatal(err)
	}
	settings := func(name string) (values string) {
		for _, m := range regexp.MustCompile(`(?m)^`+name+`=(.*)$`).FindAllSubmatch(unit, -1) {
			values += " " + string(m[1]) + " "
		}
		return values
	}
	s := underCap(t, settings("Environment"), "--durability", "none", "--max-memory", "0")
	s.Dial().Raw(command("SETRANGE", "a", "536000000", "x"))
	code := s.Wait()
	// The value takes the process over its cap, and the runtime dies in whichever allocation comes next: of the heap, of its
	// metadata or of a thread. A fault in stint's own code would be a panic, which does not match.
	if !regexp.MustCompile(`fatal error: .*(out of|cannot allocate) memory|pthread_create failed|SIGSEGV: segmentation`).MatchString(s.Log()) {
		t.Fatalf("the server did not run out of memory:\n%s", s.Log())
	}
	if code == 0 || strings.Contains(settings("RestartPreventExitStatus"), fmt.Sprintf(" %d ", code)) {
		t.Errorf("the server ended with code %d, after which systemd does not start it again", code)
	}
}
