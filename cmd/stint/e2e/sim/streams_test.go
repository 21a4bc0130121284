//go:build unix

package sim

import (
	"fmt"
	"strings"
	"time"
)

// Streams are callers that die. Each reserves under the billers' policies for a customer of its own, reports a count,
// and never settles. Its TTL ends while the faults go on, and some leader must then settle the report, exactly once.

const (
	streamTTL       = time.Second // too short for a node to resend the check, which would raise it to 10 minutes
	settledByReport = "settled by a report"
)

func (s *system) startStreams() {
	nodes := append(s.members(), s.sidecars...)
	for i := range int((duration - streamTTL) / (500 * time.Millisecond)) {
		d := newDice(s.plan.seed, uint64(10_000+i))
		j := &job{customer: fmt.Sprint("stream", i), id: "killed", estimate: 50, cost: 51 + d.Int64N(40) - 45*d.Int64N(2)}
		s.operators.Go(func() {
			<-time.After(time.Duration(i)*500*time.Millisecond - s.history.now())
			c := s.newCaller(pick(d, "app1", "app2", "roamer"), nodes...)
			defer c.close()
			if c.reserveAndReport(d, j) {
				s.history.mu.Lock()
				defer s.history.mu.Unlock()
				s.history.streams = append(s.history.streams, j)
			}
		})
	}
}

// reserveAndReport sends each command once, and returns whether both of its reports were accepted.
func (c *caller) reserveAndReport(d dice, j *job) bool {
	send := func(format string, args ...any) string {
		n, line := pick(d, c.nodes...), fmt.Sprintf(format, args...)
		reply, err := c.conn(n.Addr()).Do(timeout, strings.Fields(line)...)
		j.attempts = append(j.attempts, fmt.Sprintf("%v %s at %s: %v, %v", c.system.history.now().Truncate(time.Millisecond), line, n.Name, reply, err))
		return fmt.Sprint(reply)
	}
	const report = "SETTLE budget:%s %s %d meter:%[1]s %s %d REPORT"
	reserved := send("LIMITALL budget %s %d ID %s meter %[1]s %d ID %s TTL %v", j.customer, j.estimate, j.id, streamTTL)
	if strings.Count(reserved, " ok]") < 2 {
		c.system.history.noteBilling(undecidedCheck)
	}
	return send(report, j.customer, j.id, 0) == "[1 1]" && send(report, j.customer, j.id, j.cost) == "[1 1]"
}

// checkStreams waits until the history and the counter of each stream have its last report.
func (s *system) checkStreams() {
	n := s.shards[0][0]
	for _, j := range s.history.streams {
		s.repeat("the settlement of "+j.customer, func() error {
			row := n.Must("USAGE", "budget", j.customer).([]any)[0].([]any)
			used, remaining, settled := row[3].(int64), row[5].(int64), row[9]
			if used != j.cost || remaining != billedLimit-j.cost || settled != int64(0) {
				return fmt.Errorf("the row is %v%v", row, j)
			}
			return nil
		})
		s.history.noteBilling(settledByReport)
	}
}
