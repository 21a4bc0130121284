package upstream

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// The sidecar's keyspace has a copy of the upstream's policies, and nothing else. Failure modes and response headers
// read it. It decides no request while the upstream answers, so a stale copy never changes a limit.

// pollEvery returns the pause after a POLICY LIST of so many bytes. It grows from a second so that a sidecar reads
// about 64 KiB a second at most.
func pollEvery(size int) time.Duration {
	return min(time.Second*time.Duration(1+size>>16), 30*time.Second)
}

// listPolicies returns the reply to POLICY LIST. A denial is such a reply, because the node can still decide.
func (n *node) listPolicies() ([]byte, error) {
	call := newCall()
	add(call, "POLICY", "LIST")
	if err := n.control.do(call); err != nil {
		return nil, err
	}
	if err := errorOf(call.replies); err != nil && !isDenial(err) {
		return nil, err
	}
	return call.replies, nil
}

// mirror copies a reply of listPolicies into the keyspace. Only the monitor calls it.
func (s *Store) mirror(list []byte) {
	if hash := sha256.Sum256(list); hash != s.listHash {
		s.listHash, s.listErr = hash, s.applyList(list, string(hash[:]))
	}
	if s.listErr != nil {
		s.report(s.listErr)
		return
	}
	s.policiesRead.Store(new(time.Now()))
}

// applyList leaves out policies that it cannot read, such as those with an option of a later release.
func (s *Store) applyList(list []byte, hash string) (err error) {
	if err := errorOf(list); err != nil {
		return err
	}
	reply, err := resp.Read(bufio.NewReader(bytes.NewReader(list)))
	if err != nil || reply.Kind != '*' {
		return errors.New("the reply to POLICY LIST is no list")
	}
	var all []policy.Policy
	for _, item := range reply.Items {
		fields := map[string]string{}
		for i := 0; i+1 < len(item.Items); i += 2 {
			fields[item.Items[i].Text] = item.Items[i+1].Text
		}
		p, wrong := policy.Parse([]byte(fields["name"]), bytes.Fields([]byte(fields["spec"])))
		if wrong != nil {
			err = fmt.Errorf("this sidecar cannot read the policy %s, so upgrade it: %v", policy.Quote([]byte(fields["name"])), wrong)
			continue
		}
		all = append(all, p)
	}
	tx := s.o.Keyspace.Begin(0)
	defer tx.End()
	_, failed := tx.ApplyPolicies(all, policy.File{Hash: hash})
	return errors.Join(err, failed)
}
