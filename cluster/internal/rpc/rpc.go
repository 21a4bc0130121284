// Package rpc defines the kinds of calls between nodes, and the JSON encoding, the timeout and the errors (errors.go) of
// control-plane calls. Package port transports the calls.
package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Kinds of calls between nodes. The numbers are part of the node protocol.
const (
	KindForward   = uint8(1)  // a batch for the leader
	KindProbe     = uint8(2)  // requests a node's peer.Info
	KindJoin      = uint8(3)  // a new node asks the leader to add it
	KindReport    = uint8(4)  // a member reports its status, and the leader replies with the health of all members
	KindClock     = uint8(5)  // requests a reading of a node's clocks
	KindAdmin     = uint8(6)  // an operator's command, for the leader
	KindIndex     = uint8(7)  // requests a read index from the leader, which covers all acknowledged writes
	KindMessage   = uint8(8)  // a pub/sub message, broadcast to every node
	KindCounts    = uint8(9)  // requests a node's statistics
	KindPoll      = uint8(10) // exchanges a failover.Ballot
	KindShard     = uint8(11) // a request to the shard coordinator
	KindMaxMemory = uint8(12) // sets a node's memory limit
	KindPeer      = uint8(13) // a message about configuration revisions, for cluster.Peers.Serve
	KindWait      = uint8(14) // asks whether a node is waiting for its disk or a snapshot
)

// Timeout is the time limit of a control-plane call. The caller and the serving node each apply it to their
// context. It does not apply to slot moves or to copies of the catalog, whose duration depends on their size.
const Timeout = 10 * time.Second

// Caller sends calls to other nodes. In both methods, to is the Raft ID of the node, or empty for any node at addr.
type Caller interface {
	// Go copies payload, does not block, and calls done once.
	Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error))
	// Call waits for the reply.
	Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error)
}

// CallJSON sends request and decodes the node's reply into reply. A nil request has no payload, and an empty reply
// leaves reply unchanged.
func CallJSON(ctx context.Context, calls Caller, addr, to string, kind uint8, request, reply any) (err error) {
	var b []byte
	if request != nil {
		if b, err = json.Marshal(request); err != nil {
			return err
		}
	}
	b, err = calls.Call(ctx, addr, to, kind, b)
	if err != nil || len(b) == 0 {
		return err
	}
	if err := json.Unmarshal(b, reply); err != nil {
		return fmt.Errorf("decode the reply from %s: %w", addr, err)
	}
	return nil
}

// Decode decodes a JSON request and passes it to f.
func Decode[T any](payload []byte, f func(T) error) error {
	var v T
	if err := json.Unmarshal(payload, &v); err != nil {
		return Errorf("cannot decode the RPC request: %v", err)
	}
	return f(v)
}
