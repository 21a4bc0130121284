package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// checkVersion1 returns an error if a peer that speaks protocol version 1 is incompatible, judging by its reply to
// a probe. Compatible releases include a request count in their replies to rpc.KindForward. They are recognized by
// format level 2, which was introduced shortly after that count.
func checkVersion1(reply []byte) error {
	var n peer.Info
	if err := json.Unmarshal(reply, &n); err != nil {
		return fmt.Errorf("read the reply to a probe: %w", err)
	}
	if n.Level >= 2 {
		return nil
	}
	// Keep this text short: a handshake reply holds 255 bytes, and the node name may take 64.
	return &port.RefusedError{Code: port.WrongVersion, Text: fmt.Sprintf(
		"node %s runs a release without rolling upgrades (2191c07): stop all nodes, replace the binary on each, then start them; their data is kept", n.Node)}
}

// lookupMemberAddr returns the address of a member, or "".
func (g *Group) lookupMemberAddr(id string) (string, error) {
	switch {
	case g.isReady():
		if s, err := g.findMember(id); err == nil {
			return g.addressOf(s), nil
		}
	case g.currentClusterID() != "": // this node has a cluster, but cannot look up members until Raft has started
		return "", &port.RefusedError{Code: port.NotServing, Text: g.cfg.NodeID + " is starting"}
	}
	return "", nil
}

// versionConflictReason returns upgrade advice if any probe failed because of a protocol version mismatch, or "".
func versionConflictReason(failed map[string]error) string {
	for _, addr := range slices.Sorted(maps.Keys(failed)) {
		if refused := new(port.RefusedError); errors.As(failed[addr], &refused) && refused.Code == port.WrongVersion {
			return refused.Text
		}
	}
	return ""
}
