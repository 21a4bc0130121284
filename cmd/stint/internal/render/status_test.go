package render

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/health"
)

// reported is what a healthy server tells at noon.
func reported(change map[string]string) health.Info {
	i := health.Info{
		"stint_version": "1.2.3", "process_id": "77", "uptime_in_seconds": "90061", "connected_clients": "3", "maxclients": "100",
		"used_memory": "1048576", "used_memory_rss": "20971520", "maxmemory": "0", "durability": "interval",
		"rdb_last_save_time": "1893499140", "rdb_changes_since_last_save": "5", "flush_failing": "0", "flush_failures": "2",
		"flush_interval_ms": "1000", "flush_count": "9", "flush_last_keys": "12", "flush_last_duration_us": "3456", "flush_last_error": "",
		"decisions_allowed": "10", "decisions_refused": "20", "clock_ahead_ms": "0", "server_time_usec": "1893499200000000",
		"db0": "keys=7,expires=7,avg_ttl=0", "db10": "keys=2,expires=2,avg_ttl=0", "db9": "keys=1,expires=1,avg_ttl=0", "dbx": "keys=9",
	}
	maps.Copy(i, change)
	return i
}

func TestReportForPeople(t *testing.T) {
	r := NewStatus("a:1", reported(map[string]string{
		"flush_failing": "3", "flush_last_error": "disk \x1b[31mfull", "maxmemory": "10485760", "connection_panics": "2",
		"tls_certificate_valid_until": "1999999999", "tls_handshakes_failed": "4",
	}))
	r.Measure(reported(map[string]string{"total_commands_processed": "100"}), reported(map[string]string{
		"server_time_usec": "1893499202000000", "decisions_allowed": "15", "decisions_refused": "120", "total_commands_processed": "300",
	}))
	want := strings.TrimPrefix(`
stint 1.2.3 at a:1: problem
PROBLEM     The state cannot be written: 3 attempts in a row have failed, and a crash loses all changes of the last 1m0s. The last error: disk ?[31mfull
up          25h1m1s, process 77
clients     3 of at most 100
keys        10: db0 7, db9 1, db10 2
memory      1.0 MiB for keys, of at most 10.0 MiB, 10 %; 20.0 MiB resident
durability  interval, every 1s; all up to 1m0s ago is on disk, about 5 changes since; 2 flushes failed since the start; journal off
decisions   10 allowed, 20 denied since the start
a second    2.5 allowed, 50.0 denied, 100.0 commands, measured for 2.0 s
TLS         certificate valid until 2033-05-18T03:33:19Z, 4 handshakes failed
faults      2 connections were closed by a panic in stint: see the log, and please report it
`, "\n")
	if got := r.Text(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestAReportCannotMisleadATerminal has each text of a server's carry what a
// terminal would obey.
func TestAReportCannotMisleadATerminal(t *testing.T) {
	change := map[string]string{"flush_failing": "1", "tls_certificate_valid_until": "1893499200"}
	for _, name := range []string{"stint_version", "process_id", "durability", "flush_last_error", "tls_handshakes_failed"} {
		change[name] = "\x1b[31m\a\u202e"
	}
	other := map[string]string{"stint_version": "", "redis_version": "\x1b[31m\a\u202e"}
	for _, change := range []map[string]string{change, other} {
		text := NewStatus("a:1", reported(change)).Text()
		if strings.ContainsAny(text, "\x1b\a\u202e") || !strings.Contains(text, "?[31m") {
			t.Errorf("the report is %q", text)
		}
	}
}

func TestReportForPrograms(t *testing.T) {
	r := NewStatus("a:1", reported(map[string]string{"maxmemory": "10485760", "flush_failing": "4"}))
	r.Info, r.Problems, r.AnswerSeconds = nil, nil, 0.25
	const want = `{"addr":"a:1","state":"problem","problems":null,"version":"1.2.3","uptime_seconds":90061,"answer_seconds":0.25,` +
		`"clients":3,"max_clients":100,"keys":10,"keys_by_db":{"db0":7,"db10":2,"db9":1},` +
		`"memory_bytes":1048576,"max_memory_bytes":10485760,"resident_bytes":20971520,"durability":"interval",` +
		`"last_flush_time":1893499140,"last_flush_age_seconds":60,"unflushed_changes":5,"flush_failing":4,` +
		`"decisions_allowed":10,"decisions_refused":20}`
	if got, err := json.Marshal(r); string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestADeadNodeShowsNoLag(t *testing.T) {
	s := Status{Info: map[string]string{"raft_state": "leader", "raft_server0": "node=a,alive=1,behind=3", "raft_server1": "node=b,alive=0,behind=0"}}
	if rows := s.clusterRows(); len(rows) != 3 || !strings.HasSuffix(rows[1], "alive, 3 entries behind") || !strings.HasSuffix(rows[2], "NOT ALIVE") {
		t.Errorf("%q", rows)
	}
}

func TestALagOfOneEntryIsSingular(t *testing.T) {
	s := Status{Info: map[string]string{"raft_state": "leader", "raft_server0": "node=a,alive=1,behind=1"}}
	if rows := s.clusterRows(); len(rows) != 2 || !strings.HasSuffix(rows[1], "alive, 1 entry behind") {
		t.Errorf("%q", rows)
	}
}
