package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// ErrPeersFile is wrapped by the errors of ParsePeersFile.
var ErrPeersFile = errors.New("the peers file cannot be used")

// ParsePeersFile turns a JSON list of survivors into a recovery request that skips the safety checks. self and
// cluster are the IDs of this node and its current cluster. path is only for error messages.
func ParsePeersFile(path string, data []byte, self, cluster string) (*Request, error) {
	var peers []Survivor
	if err := json.Unmarshal(data, &peers); err != nil {
		return nil, fmt.Errorf("%w: %s is not a JSON list of {\"id\": …, \"address\": …}: %w", ErrPeersFile, path, err)
	}
	for i, p := range peers {
		if p.ID == "" || p.Address == "" {
			return nil, fmt.Errorf("%w: %s: entry %d lacks id or address", ErrPeersFile, path, i+1)
		}
		// Reject duplicates now. Raft would reject them only after the recovery has begun and can no longer be
		// canceled.
		if slices.ContainsFunc(peers[:i], func(earlier Survivor) bool { return earlier.ID == p.ID || earlier.Address == p.Address }) {
			return nil, fmt.Errorf("%w: %s: entry %d repeats an id or address", ErrPeersFile, path, i+1)
		}
	}
	if !slices.ContainsFunc(peers, func(p Survivor) bool { return p.ID == self }) {
		return nil, fmt.Errorf("%w: %s does not name this node, which is %s", ErrPeersFile, path, self)
	}
	return &Request{Keep: peers, Cluster: NextClusterID(cluster, data), Begun: true}, nil
}
