//go:build integration && unix

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	raftcluster "github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

// TestRevisionsAndRetiredBlocksSurvive drops a policy that has blocks and usage, and rolls that back after the event. The
// nodes keep their first files, which must not come back by themselves.
func TestRevisionsAndRetiredBlocksSurvive(t *testing.T) {
	for _, c := range []struct {
		name   string
		shards []int
		event  func(t *testing.T, d *deployment)
	}{
		{"a restart of a single node", nil, func(_ *testing.T, d *deployment) { d.restart(firstMap, d.Nodes...) }},
		{"a snapshot", []int{3}, restartFromSnapshots},
		{"snapshots of shards", []int{1, 1}, restartFromSnapshots},
		{"a restore of a single node", nil, restoreBackup(false)},
		{"a restore of a cluster", []int{3}, restoreBackup(false)},
		{"a restore of each shard", []int{1, 1}, restoreBackup(false)},
		{"a restore of shards as one", []int{1, 1}, restoreBackup(true)},
		{"a quorum recovery", []int{3}, func(t *testing.T, d *deployment) {
			survivor := d.Nodes[0]
			id := raftInfo(survivor)["server_id"]
			for _, n := range d.Nodes {
				n.Kill()
			}
			d.write(filepath.Join(survivor.Config.Dir, "RECOVER-LOST-QUORUM.json"), fmt.Sprintf(`[{"id":%q,"address":%q}]`, id, survivor.Config.Raft.Advertise))
			d.restart(firstMap, survivor)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inDeployment(t, c.shards, false, func(t *testing.T, d *deployment, g harness.Group) {
				d.block(firstMap)
				g[0].Must("LIMIT", "api", "alice", "400")
				d.apply(g[0], renamedMap.change())
				c.event(t, d)
				d.enforce(renamedMap, 2)
				n := d.running()[0]
				d.apply(n, embedded.Change{Rollback: true, Confirmed: true})
				d.enforce(firstMap, 3)
				d.stillBlocks()
				if left := n.Must("LIMIT", "api", "alice", "PEEK").([]any)[2]; left != int64(600) {
					t.Errorf("alice has %d units left, want 600", left)
				}
				d.reload(lowerMap, d.running()...)
				d.enforce(lowerMap, 4)
			})
		})
	}
}

func restartFromSnapshots(_ *testing.T, d *deployment) {
	for _, n := range d.Nodes {
		n.Must("RAFT", "SNAPSHOT")
	}
	for _, n := range d.Nodes {
		n.Kill()
	}
	harness.Group(d.Nodes).Start()
	harness.Group(d.Nodes).AwaitServing()
}

// restoreBackup moves the deployment to new machines, with the calls of `stint restore`.
func restoreBackup(merged bool) func(*testing.T, *deployment) {
	return func(t *testing.T, d *deployment) {
		var backup bytes.Buffer
		if err := d.Nodes[0].Server().Backup(t.Context(), &backup); err != nil {
			t.Fatal(err)
		}
		for _, n := range d.Nodes {
			n.Stop()
		}
		old := d.shards
		d.shards = nil
		if merged {
			old = old[:1]
		}
		for i, was := range old {
			var g harness.Group
			file, state, err := raftcluster.ImportFile, &backup, error(nil)
			if name := "new-" + was[0].Name; was[0].Config.Raft.Addr == "" {
				g, file = harness.Group{d.Add(name)}, persist.FileName
			} else {
				g = d.AddGroup(name, len(was))
			}
			state = new(bytes.Buffer)
			if merged {
				err = raftcluster.WriteRestored(state, bytes.NewReader(backup.Bytes()), 0)
			} else if len(old) > 1 {
				err = raftcluster.WriteRestored(state, bytes.NewReader(backup.Bytes()), i+1)
			} else {
				state = &backup
			}
			if err := errors.Join(err, os.MkdirAll(g[0].Config.Dir, 0o700)); err != nil {
				t.Fatal(err)
			}
			d.write(filepath.Join(g[0].Config.Dir, file), state.String())
			d.mount(firstMap, g...)
			d.shards = append(d.shards, g)
		}
		d.start()
	}
}
