//go:build unix && slow

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

type lineCounter int

func (n *lineCounter) Write(b []byte) (int, error) {
	*n += lineCounter(bytes.Count(b, []byte("\n")))
	return len(b), nil
}

// peakMiB waits for a process to end, and returns its highest resident set, or 0 without Linux's /proc. The figure of
// wait4 would include the memory of this process, from before the exec.
func peakMiB(p *harness.Process) float64 {
	var kib float64
	for tick := time.Tick(20 * time.Millisecond); ; {
		select {
		case <-p.Done():
			return kib / 1024
		case <-tick:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
			if _, rest, ok := bytes.Cut(status, []byte("VmHWM:")); ok {
				_, _ = fmt.Sscan(string(rest), &kib)
			}
		}
	}
}

// BenchmarkUsageExport runs `stint usage --csv` for a million keys. In a cluster it connects to a follower.
func BenchmarkUsageExport(b *testing.B) {
	const keys = 1_000_000
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			s := directProcesses(b).shell(nil)
			if nodes == 1 {
				s.node = s.b.Add("n")
				s.node.Start()
			} else {
				g := s.b.startCluster(nodes, defaultTimeouts).nodes
				s.node = g.Without(g.AwaitLeader())[0]
			}
			s.script("POLICY SET plan calendar-window 1000 year HISTORY 12")
			s.addCustomers(keys)
			for b.Loop() {
				var lines lineCounter
				p := harness.Launch(b, harness.Command{Args: []string{"usage", "plan", "--csv", "--addr", s.node.Addr()}, Stdout: &lines})
				b.ReportMetric(peakMiB(p), "peak-MiB")
				if p.ExitCode() != 0 || lines != 1+keys {
					b.Fatalf("%d lines: %s", lines, p.Log())
				}
			}
		})
	}
}
