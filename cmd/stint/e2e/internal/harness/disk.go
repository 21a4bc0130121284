//go:build unix

package harness

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/persist"
)

// Disk is the disk under the Raft log of a simulated node. An append takes the time of a sync, and Node.Kill loses most
// appends that are not synced yet. As with a real page cache, some have reached the disk anyway.
type Disk struct {
	sync, appends, lost atomic.Int64
}

// SetSyncTime takes effect at the next append. At first a sync takes no time.
func (d *Disk) SetSyncTime(sync time.Duration) { d.sync.Store(int64(sync)) }

// Lost returns the number of appends that crashes have lost.
func (d *Disk) Lost() int { return int(d.lost.Load()) }

// machine is the network and the disk of one run of a node.
type machine struct {
	*testnet.Host
	disk     *Disk
	volatile atomic.Int64 // appends that are not in the files yet
}

// SimulateDisk is called by the server.
func (m *machine) SimulateDisk(log *persist.Log) cluster.LogStore { return syncingLog{log, m} }

type syncingLog struct {
	*persist.Log
	*machine
}

func (l syncingLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l syncingLog) StoreLogs(entries []*raft.Log) error {
	sync := time.Duration(l.disk.sync.Load())
	if writtenBack := l.disk.appends.Add(1)%4 == 0; writtenBack {
		defer time.Sleep(sync)
	} else {
		l.volatile.Add(1)
		time.Sleep(sync)
		l.volatile.Add(-1)
	}
	return l.Log.StoreLogs(entries)
}
