package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"
)

const failoverColumn = "seconds without a decision"

// measureFailover kills the leader of a cluster, and notes how long it takes
// until another node decides.
func measureFailover(ctx context.Context, t *table, row string, s *server) error {
	begin := time.Now()
	s.nodes[0].end(syscall.SIGKILL)
	for {
		_, err := redis.Values(s.nodes[1].ask("THROTTLE", "f", 10, 20))
		if err == nil {
			t.add(row, failoverColumn, time.Since(begin).Seconds())
			return nil
		}
		if time.Since(begin) > time.Minute {
			return fmt.Errorf("no decision for a minute after the leader was killed: %w", err)
		}
		if err := wait(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
}

// failoverChart draws how long a cluster makes no decisions after its leader was killed.
func failoverChart(seconds float64) string {
	const killed, end = 250, 700     // pixels
	span := 4 * (int(seconds/3) + 1) // seconds on the axis
	second := 440 / span
	elected := killed + int(seconds*float64(second))
	svg := fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 230" width="720" height="230" role="img" aria-label="When the leader of three nodes is killed, the cluster decides again after %.1[1]f seconds">
<style>
text{font:14px system-ui,-apple-system,"Segoe UI",sans-serif;fill:#1f2328}.name{font-weight:600}.on{fill:#fff;font-weight:600}.time{text-anchor:middle}
.back{fill:#f6f8fa}.node{fill:#d1d9e0}.leads{fill:#0969da}.answer{fill:#1a7f37}.none{fill:#cf222e}path{stroke:#818b98;stroke-dasharray:4 4}
@media (prefers-color-scheme:dark){text{fill:#f0f6fc}.back{fill:#212830}.node{fill:#3d444d}.leads{fill:#1f6feb}.none{fill:#da3633}}
</style>
<rect class="back" width="720" height="230" rx="8"/>
<text class="name" x="16" y="57">node 1</text><rect class="leads" x="110" y="38" width="%[2]d" height="28"/><text class="on" x="120" y="57">leads</text>
<text class="name" x="16" y="93">node 2</text><rect class="node" x="110" y="74" width="%[3]d" height="28"/><rect class="leads" x="%[4]d" y="74" width="%[5]d" height="28"/><text class="on" x="%[6]d" y="93">leads</text>
<text class="name" x="16" y="129">node 3</text><rect class="node" x="110" y="110" width="%[7]d" height="28"/>
<text class="name" x="16" y="177">your apps</text><rect class="answer" x="110" y="158" width="%[7]d" height="28"/><text class="on" x="120" y="177">decisions</text>
<rect class="none" x="%[8]d" y="158" width="%[9]d" height="28"/><text class="on" x="%[10]d" y="177">none for %.1[1]f s</text><text class="on" x="%[6]d" y="177">decisions</text>
<path d="M%[8]d 30V196M%[4]d 66V196"/><text x="%[8]d" y="22">node 1 is killed</text><text x="%[4]d" y="58">node 2 is elected</text>
`, seconds, killed-110, elected-110, elected, end-elected, elected+10, end-110, killed, elected-killed, killed+10)
	for s := 0; s <= span; s += span / 4 {
		svg += fmt.Sprintf(`<text class="time" x="%d" y="214">%d s</text>`, killed+s*second, s)
	}
	svg += "\n</svg>\n"
	return svg
}
