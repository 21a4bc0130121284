//go:build integration

package embedded

import (
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/persist"
)

// served starts a server, has use speak to it, and stops it. It returns the log, and why it did not start.
func served(t *testing.T, use func(*redis.Client), cfg Config) (string, error) {
	t.Helper()
	var log logBuffer
	cfg.Logger, cfg.DecisionTimeout = log.logger(), time.Minute
	s, err := Start(t.Context(), cfg)
	if err != nil {
		return log.String(), err
	}
	waitReady(t, s)
	use(redisOf(t, s))
	return log.String(), s.Shutdown(t.Context())
}

// states are the keys, one for each state of the directory, that a server has.
func states(t *testing.T, r *redis.Client) (have []string) {
	t.Helper()
	for _, key := range []string{"file", "log", "restored"} {
		if do(t, r, "TYPE", key) != "none" {
			have = append(have, key)
		}
	}
	return have
}

// files are the names in a folder with what they hold, without the lock's.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == "lock" {
			return err
		}
		if d.Name() == persist.LogFileName {
			found[path] = "" // to open it is to write to it
			return nil
		}
		b, err := os.ReadFile(path)
		found[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestAStateIsUsedOrRefusedNeverIgnored starts servers of every kind with folders that
// hold every kind of state, and every two of them.
func TestAStateIsUsedOrRefusedNeverIgnored(t *testing.T) {
	// Each state has a key of its name.
	made := map[string]string{}
	for name, durability := range map[string]string{"file": "interval", "log": "strict", "restored": "interval"} {
		dir := testnet.TempDir(t)
		write := func(r *redis.Client) { do(t, r, "SET", name, "1") }
		if _, err := served(t, write, Config{Dir: dir, Durability: Durability(durability)}); err != nil {
			t.Fatal(err)
		}
		for _, notState := range []string{"lock", persist.HeartbeatFileName} {
			if err := os.Remove(filepath.Join(dir, notState)); err != nil {
				t.Fatal(err)
			}
		}
		made[name] = dir
	}
	source := filepath.Join(made["restored"], persist.FileName)
	if err := writeImportFile(source, filepath.Join(made["restored"], cluster.ImportFile), slog.Default()); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(source); err != nil {
		t.Fatal(err)
	}
	made["snapshot"] = testnet.TempDir(t)
	if err := os.MkdirAll(filepath.Join(made["snapshot"], persist.SnapshotDir, "any"), 0o700); err != nil {
		t.Fatal(err)
	}

	const (
		twoStates = "holds two states"
		strict    = "start it with Config.Durability strict"
		notItsLog = "but not its log"
		raftAddr  = "127.0.0.1:7000"
	)
	starts := map[string]Config{
		"none": {Durability: DurabilityNone}, "interval": {}, "strict": {Durability: DurabilityStrict},
		"cluster": {Raft: Raft{NodeID: "n1", Addr: raftAddr, Join: []string{raftAddr}, BootstrapExpect: 1}},
	}
	for _, row := range []struct {
		holds string
		// What the server has then: nothing, a state by its name, or a part of the
		// sentence that refuses to start.
		interval, strict, cluster string
	}{
		{holds: ""},
		{"file", "file", "file", "file"},
		{"log", strict, "log", "belongs to a server without a cluster"},
		{"restored", strict, "restored", "restored"},
		{"snapshot", notItsLog, notItsLog, notItsLog},
		{"file log", twoStates, twoStates, twoStates},
		{"file restored", twoStates, twoStates, twoStates},
		{"log restored", strict, twoStates, "belongs to a server without a cluster"},
	} {
		for start, want := range map[string]string{"none": "", "interval": row.interval, "strict": row.strict, "cluster": row.cluster} {
			t.Run(row.holds+" with "+start, func(t *testing.T) {
				testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
					dir := testnet.TempDir(t)
					for name := range strings.FieldsSeq(row.holds) {
						if err := os.CopyFS(dir, os.DirFS(made[name])); err != nil {
							t.Fatal(err)
						}
					}
					before := files(t, dir)
					var have []string
					cfg := starts[start]
					cfg.Dir, cfg.Network = dir, sim.Host("n1")
					log, err := served(t, func(r *redis.Client) { have = states(t, r) }, cfg)
					if start == "none" && strings.Contains(log, "ignoring the saved state") != (row.holds != "") {
						t.Errorf("the log says\n%s", log)
					}
					if err == nil && strings.Join(have, " ") == want && start != "none" {
						return
					}
					if (err != nil && (want == "" || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), dir))) || (err == nil && len(have) > 0) {
						t.Errorf("%v, %q; want %q", err, have, want)
					}
					if !maps.Equal(files(t, dir), before) {
						t.Errorf("a server that does not use it changes the folder: %q", slices.Sorted(maps.Keys(files(t, dir))))
					}
				})
			})
		}
	}
}
