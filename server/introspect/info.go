package introspect

import (
	"fmt"
	"iter"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/acl"
	"github.com/stint-dev/stint/server/internal/traits"
	"github.com/stint-dev/stint/server/transport"
)

func (s *Server) infoCommands() []command.Command {
	return []command.Command{{
		Name: "info", Group: "server", Since: "0.1.0",
		Syntax:  "[section ...]",
		Summary: "Shows what the server is doing",
		Arity:   -1, Conn: func(c *command.ConnCtx) { c.W.Verbatim("txt", s.info(c.Args[1:], c.Conn.Cluster)) },
		Traits: traits.Set{Categories: "+@dangerous", Sidecar: true},
	}}
}

// infoSections are the headings of INFO in order. As in Redis, sections with a line for each command appear
// only if they are named, or with all.
var infoSections = []struct {
	title string
	asked bool
	write func(*infoWriter, *Server)
}{
	{"Server", false, infoServer},
	{"Clients", false, infoClients},
	{"Memory", false, infoMemory},
	{"Persistence", false, infoPersistence},
	{"Stats", false, infoStats},
	{"Replication", false, infoReplication},
	{"CPU", false, infoCPU},
	{"TLS", false, infoTLS},
	{"Errorstats", false, infoErrorstats},
	{"Commandstats", true, infoCommandstats},
	{"Latencystats", true, infoLatencystats},
	{"Cluster", false, infoCluster},
	{"Revision", false, infoRevision},
	{"Keyspace", false, infoKeyspace},
}

// infoWriter collects the lines of INFO.
type infoWriter struct {
	strings.Builder
	stats *engine.Stats // nil until a section asks

	clusterPort bool
}

// keyspace counts the keyspace once for all sections, because that reads every stripe.
func (w *infoWriter) keyspace(s *Server) engine.Stats {
	if w.stats == nil {
		stats := s.Keyspace()
		w.stats = &stats
	}
	return *w.stats
}

func (s *Server) receiptPressure() (settled, lastOpenEviction int64) {
	if s.Asker.State == nil {
		return 0, 0
	}
	return s.Asker.State.ReceiptPressure()
}

// line writes name:value. A value cannot break the line. Truth values are 1 and 0.
func (w *infoWriter) line(name string, value any) {
	switch value {
	case true:
		value = 1
	case false:
		value = 0
	}
	text := strings.NewReplacer("\r", " ", "\n", " ").Replace(fmt.Sprint(value))
	w.WriteString(name + ":" + text + "\r\n")
}

// Info returns the text of INFO for these sections, in any case. all and everything mean all of them.
// default, or no name, means all except those with a line for each command.
func (s *Server) Info(sections [][]byte) string { return s.info(sections, false) }

func (s *Server) info(sections [][]byte, clusterPort bool) string {
	usual, all := len(sections) == 0, false
	for _, name := range sections {
		usual = usual || command.EqualFold(name, "default")
		all = all || command.EqualFold(name, "all") || command.EqualFold(name, "everything")
	}
	w := infoWriter{clusterPort: clusterPort}
	for _, section := range infoSections {
		wanted := all || (usual && !section.asked)
		for i := 0; !wanted && i < len(sections); i++ {
			wanted = command.EqualFold(sections[i], section.title)
		}
		if !wanted {
			continue
		}
		if w.Len() > 0 {
			w.WriteString("\r\n")
		}
		w.WriteString("# " + section.title + "\r\n")
		section.write(&w, s)
	}
	return w.String()
}

func infoServer(w *infoWriter, s *Server) {
	now := s.Now()
	up := int64(max(0, now.Sub(s.Started)).Seconds())
	w.line("redis_version", RedisVersion)
	w.line("redis_mode", redisMode(w.clusterPort))
	w.line("stint_version", s.Version)
	w.line("go_version", runtime.Version())
	w.line("os", runtime.GOOS+" "+runtime.GOARCH)
	w.line("arch_bits", 32<<(^uint(0)>>63))
	w.line("process_id", os.Getpid())
	w.line("run_id", s.RunID)
	w.line("tcp_port", s.Port)
	w.line("server_time_usec", now.UnixMicro())
	w.line("clock_ns", s.Clock())
	if s.ClockAhead != nil {
		w.line("clock_ahead_ms", s.ClockAhead().Milliseconds())
	}
	w.line("uptime_in_seconds", up)
	w.line("uptime_in_days", up/(24*60*60))
	w.line("reload_failing", strings.Join(failingFiles(s), ","))
	w.line("policies_mismatch", s.PolicyMismatch != nil && s.PolicyMismatch())
}

// failingFiles returns the options whose files have failed to reload, sorted.
func failingFiles(s *Server) (options []string) {
	add := func(option string, state func() (time.Time, bool)) {
		if _, failing := state(); failing {
			options = append(options, option)
		}
	}
	if s.PolicyFile != nil {
		add("policies", s.PolicyFile)
	}
	for option, state := range s.RuleFiles {
		add(option, state)
	}
	slices.Sort(options)
	return options
}

func infoClients(w *infoWriter, s *Server) {
	t := s.Traffic()
	w.line("connected_clients", t.Current)
	w.line("maxclients", t.MaxClients)
	w.line("blocked_clients", 0)
	w.line("clients_input_bytes", t.Held)
	w.line("clients_output_bytes", t.HeldReplies)
}

// Names of the runtime's metrics, in bytes.
const (
	metricTotal    = "/memory/classes/total:bytes"
	metricReleased = "/memory/classes/heap/released:bytes"
	metricObjects  = "/memory/classes/heap/objects:bytes"
)

// infoMemory distinguishes two figures: used_memory is the tables of keys, which maxmemory limits, and
// used_memory_rss is the memory of the whole process. If the system does not tell that, it is roughly what
// the runtime has.
func infoMemory(w *infoWriter, s *Server) {
	stats := w.keyspace(s)
	samples := []metrics.Sample{{Name: metricTotal}, {Name: metricReleased}, {Name: metricObjects}}
	metrics.Read(samples)
	bytes := func(i int) uint64 {
		if samples[i].Value.Kind() != metrics.KindUint64 {
			return 0
		}
		return samples[i].Value.Uint64()
	}
	w.line("used_memory", stats.Memory)
	w.line("used_memory_human", humanBytes(stats.Memory))
	rss := residentBytes()
	if rss == 0 {
		rss = int64(bytes(0) - bytes(1))
	}
	w.line("used_memory_rss", rss)
	if stats.Memory > 0 {
		w.line("mem_fragmentation_ratio", fmt.Sprintf("%.2f", float64(rss)/float64(stats.Memory)))
	}
	w.line("used_memory_forecast", stats.Memory+stats.HistoryGrowth)
	w.line("used_memory_heap", bytes(2))
	scripts, scriptBytes := s.Scripts.Usage()
	w.line("used_memory_scripts", scriptBytes)
	w.line("number_of_cached_scripts", scripts)
	w.line("used_memory_receipts", stats.Receipts.Size)
	settled, _ := s.receiptPressure()
	w.line("used_memory_receipts_settled", settled)
	w.line("maxmemory_receipts", stats.Receipts.MaxSize)
	w.line("maxmemory", stats.MaxMemory)
	w.line("maxmemory_human", humanBytes(stats.MaxMemory))
	w.line("maxmemory_policy", "noeviction")
	infoRuntime(w)
}

// humanBytes writes a size for people, in Redis's units.
func humanBytes(n int64) string {
	const units = "BKMGTP"
	f, u := float64(n), 0
	for f >= 1024 && u < len(units)-1 {
		f /= 1024
		u++
	}
	if u == 0 {
		return fmt.Sprintf("%dB", n)
	}
	return fmt.Sprintf("%.2f%c", f, units[u])
}

// infoPersistence uses Redis's names for the state file where they fit: the state file stands for the RDB
// file, and there is no append-only file.
func infoPersistence(w *infoWriter, s *Server) {
	var p store.SaveStatus
	durability := "none"
	if s.Persist != nil {
		p, durability = s.Persist.Info(), "interval"
	} else if s.Cluster != nil {
		durability = "strict"
	}
	status := "ok"
	if p.Failing > 0 {
		status = "err"
	}
	w.line("loading", 0)
	w.line("async_loading", 0)
	w.line("rdb_changes_since_last_save", p.Changed)
	w.line("rdb_bgsave_in_progress", p.Saving)
	w.line("rdb_last_save_time", s.lastSave())
	w.line("rdb_last_bgsave_status", status)
	w.line("rdb_last_bgsave_time_sec", lastSeconds(p))
	w.line("rdb_current_bgsave_time_sec", -1)
	w.line("rdb_saves", p.Flushes)
	w.line("aof_enabled", 0)
	w.line("aof_rewrite_in_progress", 0)
	w.line("durability", durability)
	w.line("flush_interval_ms", p.Interval.Milliseconds())
	w.line("flush_last_duration_us", p.LastDuration.Microseconds())
	w.line("flush_last_keys", p.LastKeys)
	w.line("flush_last_bytes", p.LastBytes)
	w.line("flush_count", p.Flushes)
	w.line("flush_failures", p.Failures)
	w.line("flush_failing", p.Failing)
	w.line("flush_last_error", p.LastError)
	w.line("journal_enabled", p.Journal)
	w.line("journal_failing", p.JournalFailing)
	w.line("journal_failures", p.JournalFailures)
	w.line("journal_last_error", p.JournalError)
	w.line("journal_file_bytes", p.JournalBytes)
	w.line("state_file_bytes", p.FileBytes)
	w.line("compacting", p.Compacting)
	w.line("compactions", p.Compactions)
}

// lastSeconds returns how many whole seconds the last save took, or -1 before the first one.
func lastSeconds(p store.SaveStatus) int64 {
	if p.Flushes == 0 {
		return -1
	}
	return int64(p.LastDuration / time.Second)
}

func infoStats(w *infoWriter, s *Server) {
	t := s.Traffic()
	w.line("total_connections_received", t.Accepted)
	w.line("total_commands_processed", s.TotalCommands())
	w.line("instantaneous_ops_per_sec", s.perSecond.Load())
	w.line("total_net_input_bytes", t.BytesIn)
	w.line("total_net_output_bytes", t.BytesOut)
	w.line("rejected_connections", t.Rejected)
	w.line("expired_keys", w.keyspace(s).Expired)
	w.line("evicted_keys", 0)
	w.line("decisions_allowed", w.keyspace(s).Allowed)
	w.line("decisions_refused", w.keyspace(s).Refused)
	channels, patterns := s.Messages.Counts()
	w.line("pubsub_channels", channels)
	w.line("pubsub_patterns", patterns)
	w.line("acl_access_denied_auth", s.Counters.AuthFailures.Load())
	w.line("acl_access_denied_cmd", s.Users.Log.Count(acl.NoCommand))
	w.line("acl_access_denied_key", s.Users.Log.Count(acl.NoKey))
	w.line("acl_access_denied_channel", s.Users.Log.Count(acl.NoChannel))
	w.line("client_output_buffer_limit_disconnections", t.SlowClosed)
	w.line("protocol_errors", t.ProtocolErrors)
	w.line("tls_on_plain_port_closed", t.TLSClosed)
	w.line("idle_connections_closed", t.IdleClosed)
	w.line("accept_errors", t.AcceptErrors)
	total := int64(0)
	for _, n := range s.Errors() {
		total += n
	}
	w.line("total_error_replies", total)
	w.line("log_lines_dropped", s.Audit.DroppedLines())
	w.line("slowlog_len", s.Slowlog.len())
	w.line("latency_events", len(s.Latency.list()))
	w.line("http_connections_closed", t.HTTPClosed)
	w.line("connection_panics", t.Panics)
	w.line("disconnects", joinCounts(t.Disconnects.All()))
	w.line("gateway_errors", joinCounts(s.Asker.Wiring.All()))
	w.line("envoy_dropped_cost_recent", s.Asker.Wiring.DescribeDroppedCosts())
	w.line("unknown_policy_recent", s.Asker.Errors.UnknownPolicies.Describe(s.Asker.State))
	w.line("unknown_tiers", s.Asker.UnknownTiers.Count())
	w.line("unknown_tier_recent", s.Asker.UnknownTiers.Describe(s.Asker.State))
	w.line("tier_in_key_recent", s.Asker.UnknownTiers.DescribeInKey())
	w.line("forgotten_units", w.keyspace(s).Forgotten)
	w.line("expired_leases", w.keyspace(s).Ended)
	receipts := w.keyspace(s).Receipts
	w.line("receipts", receipts.Stored)
	w.line("receipts_repeats", receipts.Repeats)
	w.line("receipts_settled", receipts.Settled)
	w.line("receipts_unknown", receipts.Unknown)
	w.line("receipts_evicted_open", receipts.EvictedOpen)
	w.line("receipts_evicted_settled", receipts.EvictedSettled)
	w.line("receipts_last_eviction_time", receipts.LastEviction/int64(time.Second))
	_, lastOpenEviction := s.receiptPressure()
	w.line("receipts_last_open_eviction_time", lastOpenEviction/int64(time.Second))
	w.line("usage_histories", w.keyspace(s).Histories)
	w.line("usage_gaps", w.keyspace(s).OpenGaps)
	w.line("policies", w.keyspace(s).Policies)
	failing := false
	if s.PolicyFile != nil {
		_, failing = s.PolicyFile()
	}
	w.line("policies_failing", failing)
}

func infoReplication(w *infoWriter, _ *Server) {
	// Clients look for a master and send it all commands. Every node accepts them.
	w.line("role", "master")
	w.line("connected_slaves", 0)
	w.line("master_repl_offset", 0)
}

func infoCPU(w *infoWriter, _ *Server) {
	sys, user := cpuTime()
	w.line("used_cpu_sys", fmt.Sprintf("%.6f", sys.Seconds()))
	w.line("used_cpu_user", fmt.Sprintf("%.6f", user.Seconds()))
}

func infoCluster(w *infoWriter, s *Server) {
	w.line("cluster_enabled", w.clusterPort) // Redis Cluster
	w.sidecar(s)
	w.secondLimiter(s)
	if s.Cluster == nil {
		return
	}
	w.line("fail_mode", s.Asker.Mode)
	w.line("fail_mode_active", s.Asker.Outage())
	w.line("fail_mode_recent", s.Asker.Failing())
	for _, mode := range policy.FailModes {
		w.line("failed_decisions_"+mode.String(), s.Asker.Answered[mode].Load())
	}
	w.line("commands_not_decided", s.Asker.NotDecided())
	w.line("commands_indeterminate", s.Asker.Unknown.Load())
	w.line("commands_resent", s.Asker.Resent.Load())
	w.cluster("raft_", s.Cluster.Status())
	w.shards(s)
}

// infoKeyspace counts the keys that are not full. Limits always expire, Redis values only with a TTL.
func infoKeyspace(w *infoWriter, s *Server) {
	w.keysElsewhere(s)
	for db, n := range w.keyspace(s).Keys {
		if n > 0 {
			w.line(fmt.Sprintf("db%d", db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0", n, n-w.keyspace(s).Persistent[db]))
		}
	}
}

// infoErrorstats counts the errors that were replied, by their first word.
func infoErrorstats(w *infoWriter, s *Server) {
	counts := s.Errors()
	for _, word := range slices.Sorted(maps.Keys(counts)) {
		w.line("errorstat_"+word, fmt.Sprintf("count=%d", counts[word]))
	}
}

// infoCommandstats shows how often each command was called or refused, and its share of the time of its
// batches.
func infoCommandstats(w *infoWriter, s *Server) {
	for name, u := range s.Usage() {
		calls, ns := u.Calls(), u.Time.Load()
		w.line("cmdstat_"+name, fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, ns/1e3, float64(ns)/1e3/float64(max(calls, 1)), u.Rejected.Load(), u.Failed.Load()))
	}
}

// infoLatencystats shows for each command the microseconds that half of the calls, 99 % and 99.9 % did not
// exceed.
func infoLatencystats(w *infoWriter, s *Server) {
	for name, u := range s.Usage() {
		if u.Calls() > 0 {
			us := func(q float64) float64 { return float64(u.quantile(q)) / 1e3 }
			w.line("latency_percentiles_usec_"+name, fmt.Sprintf("p50=%.3f,p99=%.3f,p99.9=%.3f", us(0.5), us(0.99), us(0.999)))
		}
	}
}

// infoRuntime shows the cost of Go's runtime: its collector sometimes stops everything else.
func infoRuntime(w *infoWriter) {
	var gc debug.GCStats
	debug.ReadGCStats(&gc)
	worst := time.Duration(0)
	for _, pause := range gc.Pause {
		worst = max(worst, pause)
	}
	w.line("gc_runs", gc.NumGC)
	w.line("gc_pause_total_us", gc.PauseTotal.Microseconds())
	w.line("gc_pause_max_us", worst.Microseconds()) // of the last 256, which Go remembers
	w.line("goroutines", runtime.NumGoroutine())
}

// infoTLS shows what a monitor must know of the certificate: when it expires. Without TLS all fields are 0.
func infoTLS(w *infoWriter, s *Server) {
	var from, until int64
	var i transport.CertificateInfo
	if s.TLS != nil {
		i = s.TLS()
		from, until = i.NotBefore.Unix(), i.NotAfter.Unix()
	}
	w.line("tls_enabled", s.TLS != nil)
	w.line("tls_certificate_valid_from", from)
	w.line("tls_certificate_valid_until", until)
	w.line("tls_client_certificates", i.ClientCAs > 0)
	w.line("tls_handshakes_failed", s.Traffic().TLSFailed)
}

// joinCounts returns counts as the value of one field: a=1,b=0.
func joinCounts[N int64 | uint64](counts iter.Seq2[string, N]) string {
	var fields []string
	for label, n := range counts {
		fields = append(fields, fmt.Sprint(label, "=", n))
	}
	return strings.Join(fields, ",")
}
