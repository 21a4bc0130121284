package recovery

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
)

var keyRecovery = []byte("stint/recovery") // stable store key of the Request, which is JSON wrapped by identity.EncodeMark

// Request is a recovery that the next start carries out. Its JSON is stored on disk.
type Request struct {
	Keep    []Survivor  `json:"keep"`
	Cluster string      `json:"cluster"` // the cluster's ID after the recovery
	Log     logPosition `json:"log"`
	At      time.Time   `json:"at"`
	Begun   bool        `json:"begun"` // the recovery must run without a recheck: it may have rewritten the log, or a peers file forces it
}

// Survivor is a node that a recovery keeps.
type Survivor struct {
	ID      string `json:"id"`      // the Raft ID, as shown by RAFT SERVER LIST and in the server's log
	Address string `json:"address"` // the Raft address
}

// NextClusterID derives the cluster's ID after a recovery. It is a hash, so that all survivors compute the same ID
// independently.
func NextClusterID(cluster string, survivors []byte) string {
	sum := sha256.Sum256(append([]byte(cluster+"\n"), survivors...))
	return hex.EncodeToString(sum[:8])
}

func (r *Request) keepsNode(id string) bool {
	return slices.ContainsFunc(r.Keep, func(kept Survivor) bool { return kept.ID == id })
}

// Store writes the request, in place of any earlier request.
func (r *Request) Store(log raft.StableStore) error {
	text, err := json.Marshal(r)
	if err == nil {
		err = log.Set(keyRecovery, identity.EncodeMark(string(text)))
	}
	if err != nil {
		return fmt.Errorf("write the request for a recovery: %w", err)
	}
	return nil
}

// LoadRequest returns the stored request, or nil if there is none.
func LoadRequest(log raft.StableStore) (*Request, error) {
	text, err := identity.ReadMark(log, keyRecovery)
	if text == "" {
		return nil, err
	}
	request := new(Request)
	if err := json.Unmarshal([]byte(text), request); err != nil {
		return nil, fmt.Errorf("read the request for a recovery: %w", err)
	}
	return request, nil
}

// DeleteRequest deletes the stored request.
func DeleteRequest(log raft.StableStore) error { return log.Set(keyRecovery, nil) }
