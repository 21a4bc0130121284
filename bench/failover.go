package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	killedColumn = "gap after kill -9, ms"
	frozenColumn = "gap with a frozen leader, ms"

	// decisionsAfterFailover is the number of decisions to wait for after signalling the leader. It exceeds the
	// number of requests that can be in flight.
	decisionsAfterFailover = 100
)

// measureFailover measures the outage after the leader is killed, and after it is frozen, each on a fresh cluster.
func measureFailover(ctx context.Context, r *benchRun, t *table, s subject) error {
	for _, fault := range []struct {
		column string
		signal syscall.Signal
	}{{killedColumn, syscall.SIGKILL}, {frozenColumn, syscall.SIGSTOP}} {
		if err := r.withServers(ctx, s.deployment.withDefaultDecisionTimeout(), func(on *server) error {
			gap, err := measureFailoverGap(ctx, on, fault.signal)
			if err == nil {
				t.add(s.name, fault.column, 1000*gap.Seconds())
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// measureFailoverGap signals the leader while each follower serves two clients. It returns the longest interval in
// which no client got a decision.
func measureFailoverGap(ctx context.Context, s *server, signal syscall.Signal) (time.Duration, error) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	leader, followers := s.nodes[0], s.nodes[1:]
	decided := make(chan time.Time, 1<<14) // buffered, so that clients do not block on this goroutine
	for i, p := range slices.Repeat(followers, 2) {
		c, err := p.dial()
		if err != nil {
			return 0, err
		}
		defer c.Close()
		clients.Go(func() {
			for ctx.Err() == nil {
				if _, err := throttle.takeToken(c.Do, i); err != nil {
					_ = sleep(ctx, time.Millisecond)
					continue
				}
				select {
				case decided <- time.Now():
				case <-ctx.Done():
				}
			}
		})
	}
	warmUp := 250*time.Millisecond + rand.N(250*time.Millisecond) // jitter, to hit a random phase of the heartbeat cycle
	var times []time.Time
	var signalled time.Time
	for after := 0; after < decisionsAfterFailover; {
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for requests through the followers to succeed: %w", ctx.Err())
		case at := <-decided:
			times = append(times, at)
			if signalled.IsZero() && at.Sub(times[0]) > warmUp {
				if !s.isLeader(leader) {
					return 0, errors.New("the leader changed before the benchmark could kill or freeze it")
				}
				if err := leader.cmd.Process.Signal(signal); err != nil {
					return 0, err
				}
				signalled = time.Now()
			} else if !signalled.IsZero() && at.After(signalled) {
				after++
			}
		}
	}
	if !slices.ContainsFunc(followers, s.isLeader) {
		return 0, errors.New("requests are allowed, but no follower has become the leader")
	}
	return longestGap(times, signalled), nil
}

// longestGap returns the longest interval between consecutive times. It considers only intervals that end after the
// given time.
func longestGap(times []time.Time, after time.Time) (gap time.Duration) {
	slices.SortFunc(times, time.Time.Compare)
	for i := 1; i < len(times); i++ {
		if times[i].After(after) {
			gap = max(gap, times[i].Sub(times[i-1]))
		}
	}
	return gap
}

// renderFailoverChart draws how long a cluster makes no decisions after its leader was killed.
func renderFailoverChart(ms float64) string {
	const killed, end, tickWidth = 250, 700, 100 // pixels
	// Choose a round tick interval such that the gap spans 1.5 to 3 ticks, which leaves space for the labels.
	tick := math.Pow(10, math.Floor(math.Log10(max(ms/3, 1))))
	for _, factor := range []float64{1, 2, 3, 5, 10} {
		if ms <= 3*tick*factor {
			tick *= factor
			break
		}
	}
	elected := killed + int(ms/tick*tickWidth)
	svg := fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 230" width="720" height="230" role="img" aria-label="When the leader of three nodes is killed, the cluster decides again after %.0[1]f milliseconds">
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
<rect class="none" x="%[8]d" y="158" width="%[9]d" height="28"/><text class="on" x="%[10]d" y="177">none for %.0[1]f ms</text><text class="on" x="%[6]d" y="177">decisions</text>
<path d="M%[8]d 30V196M%[4]d 66V196"/><text x="%[8]d" y="22">node 1 is killed</text><text x="%[4]d" y="58">node 2 is elected</text>
`, ms, killed-110, elected-110, elected, end-elected, elected+10, end-110, killed, elected-killed, killed+10)
	for i := range 5 {
		svg += fmt.Sprintf(`<text class="time" x="%d" y="214">%.0f ms</text>`, killed+i*tickWidth, float64(i)*tick)
	}
	svg += "\n</svg>\n"
	return svg
}
