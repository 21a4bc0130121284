package introspect

import (
	"fmt"
	"strings"
	"time"
)

// latencyAdvice is what LATENCY DOCTOR says about each event.
var latencyAdvice = map[string]string{
	"command": "A command or pipeline was slow: SLOWLOG GET shows which. Send shorter pipelines. If pause is listed too, the machine is the cause.",
	"flush":   "Writing the state file was slow. Decisions do not wait for it, but a crash can lose more data. A small flush_last_bytes in INFO points to a slow or shared disk.",
	"sweep":   "An expiry sweep was slow although its work is bounded, so the process was short of CPU time or its memory was swapped. Check both.",
	"pause":   "The process did not run. Look for CPU throttling (nr_throttled in cpu.stat), steal time, swapping or a suspended machine.",
}

// latencyDoctorReport returns the text of LATENCY DOCTOR.
func (s *Server) latencyDoctorReport() string {
	var b strings.Builder
	threshold, events := s.Latency.From.Load(), s.Latency.list()
	switch {
	case threshold == 0:
		b.WriteString("Latency monitoring is off. CONFIG SET latency-monitor-threshold 100 records events that take 100 ms or longer.\n")
	case len(events) == 0:
		fmt.Fprintf(&b, "All is well: nothing took %d ms or longer since the start or the last LATENCY RESET.\n", threshold)
	}
	now := s.Now().Unix()
	for i, e := range events {
		sum, n := int64(0), int64(len(e.samples))
		for _, at := range e.samples {
			sum += at.ms
		}
		ago := time.Duration(max(now-e.latest().unix, 0)) * time.Second
		fmt.Fprintf(&b, "%d. %s: %d ms on average, %d ms at worst, last seen %v ago (samples: %d).\n   %s\n", i+1, e.name, sum/n, e.worst, ago, n, latencyAdvice[e.name])
	}
	return b.String()
}
