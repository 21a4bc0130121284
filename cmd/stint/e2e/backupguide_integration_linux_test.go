//go:build integration

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// fakeSystemctl stands in for systemctl. It starts and stops the server that the test's
// variables describe, as the unit would, and returns when that serves or has ended.
const fakeSystemctl = `
pause() { read -r -t 0.02 <> <(:) || true; }
systemctl() {
  local pid
  if test "$2" != stint; then echo "systemctl $*: no such unit"; return 1; fi
  case $1 in
    start)
      stint --dir "$STATE" --addr "127.0.0.1:$PORT" --durability "$DURABILITY" >>"$LOG" 2>&1 &
      pid=$! # pause sets $! anew
      echo "$pid" >"$LOG.pid"
      until stint call --addr "127.0.0.1:$PORT" DBSIZE >/dev/null 2>&1; do kill -0 "$pid" || return 1; pause; done ;;
    stop)
      kill -TERM "$(cat "$LOG.pid")"
      until tail -n 1 "$LOG" | grep -q msg=stopped; do pause; done
      rm "$LOG.pid" ;;
    restart) systemctl stop stint && systemctl start stint ;;
    *) echo "systemctl $*: unknown command"; return 1 ;;
  esac
}
`

// TestDocumentedBackupAndUpgrade runs the sh blocks of docs/operate/backup-upgrade.md in order against
// one server. In the end it has the usage from before the backup, and none from after it.
func TestDocumentedBackupAndUpgrade(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"interval", "strict"} {
		t.Run(durability, func(t *testing.T) {
			t.Parallel()
			addr, dir := testnet.Addr(t), t.TempDir()
			_, port, _ := net.SplitHostPort(addr)
			state, log := filepath.Join(dir, "state"), filepath.Join(dir, "log")
			env := append(harness.Environ(), "STATE="+state, "LOG="+log, "DURABILITY="+durability, pathToServer(t))
			place := strings.NewReplacer("/var/lib/stint", state, "/var/backups", dir)
			do := func(text string) string {
				out, err := script(t, fakeSystemctl+place.Replace(text), port, env).CombinedOutput()
				if err != nil {
					data, _ := os.ReadFile(log)
					t.Fatalf("%s: %v\n%s\nlog:\n%s", text, err, out, data)
				}
				return string(out)
			}
			t.Cleanup(func() {
				data, _ := os.ReadFile(log + ".pid")
				if pid, err := strconv.Atoi(strings.TrimSpace(string(data))); err == nil {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
			})
			running := func() *Conn { return dial(t, "tcp", addr) }

			do("systemctl start stint")
			spend(running(), "before", 10, 7)
			restored := false
			ran, compared := runBlocks(t, blocks(t, "docs/operate/backup-upgrade.md"), shows, func(text string) string {
				if strings.HasPrefix(text, "stint restore") {
					spend(running(), "after", 10, 7)
					restored = true
				}
				return do(text)
			})
			if ran < 4 || compared < 2 || !restored {
				t.Errorf("%d blocks were run and %d compared, restored: %v", ran, compared, restored)
			}
			expect(t, running().Do("DBSIZE"), int64(10))
			left(running(), "before", 10, 993)
			if kept, _ := filepath.Glob(filepath.Join(dir, "stint", "stint-*.backup")); len(kept) != 1 {
				t.Errorf("the scheduled backups are %q, want one", kept)
			}
			do("systemctl stop stint")
		})
	}
}
