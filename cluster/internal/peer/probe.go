package peer

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// ProbeTimeout bounds one probe.
const ProbeTimeout = 2 * time.Second

// Probe requests the Info of the node at addr. If id is not empty, the probe fails unless the node has that ID. If
// addr is empty, as when FindLeader found no leader, Probe returns rpc.ErrNoLeader.
func Probe(ctx context.Context, calls rpc.Caller, addr, id string) (n Info, err error) {
	if addr == "" {
		return n, rpc.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	reply, err := calls.Call(ctx, addr, id, rpc.KindProbe, nil)
	if err == nil {
		err = json.Unmarshal(reply, &n)
	}
	n.ProbedAddr = addr
	return n, err
}

// ProbeAll calls probe for all addresses concurrently. found is sorted by address, and missing has the error of each
// address that did not reply.
func ProbeAll(addrs []string, probe func(addr string) (Info, error)) (found []Info, missing map[string]error) {
	addrs = SortedSet(addrs)
	replies := make([]Info, len(addrs))
	failures := make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { replies[i], failures[i] = probe(addr) })
	}
	wg.Wait()
	missing = map[string]error{}
	for i, n := range replies {
		if failures[i] != nil {
			missing[addrs[i]] = failures[i]
			continue
		}
		n.ProbedAddr = addrs[i]
		found = append(found, n)
	}
	return found, missing
}
