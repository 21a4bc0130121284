package discovery

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine/store"
)

// Notify sends a message to this node's subscribers, as pubsub.Hub.Notify does.
type Notify func(channel string, message func(localAddr string) []byte)

// Watch publishes Sentinel events whenever the changes channel signals a new leader. While there is no leader, it
// maintains a stand-in master. It returns when stop is closed.
func (s *Sentinel) Watch(changes, stop <-chan struct{}, notify Notify) {
	var search backgroundTask
	defer search.stop()
	for {
		if s.publishLeaderChange(notify) {
			search.stop()
		} else {
			search.start(s.refreshStandInLoop)
		}
		select {
		case <-changes:
		case <-stop:
			return
		}
	}
}

// publishLeaderChange notifies subscribers if the master has changed, and reports whether there is a leader.
func (s *Sentinel) publishLeaderChange(notify Notify) (hasLeader bool) {
	status, former, changed := s.recordCurrentLeader()
	if !changed {
		return status.Leader != nil
	}
	event := func(channel string, format func(from, to endpoint) []byte) {
		notify(channel, func(localAddr string) []byte {
			v, ok := s.newClientView(status, localAddr)
			_, from := v.masterEndpoint(former)
			_, to := v.masterEndpoint(status.Leader)
			if !ok || from == to {
				return nil
			}
			return format(from, to)
		})
	}
	// Send +sdown even after a graceful leadership transfer, because node-redis does not listen for +switch-master.
	event("+sdown", func(from, _ endpoint) []byte {
		return fmt.Appendf(nil, "master %s %s %s", s.Name, from.host, from.port)
	})
	event("+switch-master", func(from, to endpoint) []byte {
		return fmt.Appendf(nil, "%s %s %s %s %s", s.Name, from.host, from.port, to.host, to.port)
	})
	return true
}

// recordCurrentLeader records the current leader and reports whether the master has changed. former is the previous
// master, where nil means this node.
//
// Losing the leader does not count as a change, because a partitioned node would then draw clients away from a
// healthy cluster. Regaining the same leader does count if this node has reported a stand-in meanwhile, because
// Jedis does not ask again.
func (s *Sentinel) recordCurrentLeader() (status store.ClusterStatus, former *store.ClusterNode, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status = s.status()
	leader := status.Leader
	if leader == nil {
		return status, nil, false
	}
	former, changed = s.announced, true
	if former != nil && former.ServerID == leader.ServerID && former.Addr == leader.Addr && slices.Equal(former.Clients, leader.Clients) {
		former, changed = s.reportedStandIn, s.reportedStandIn != nil
	}
	s.announced, s.standIn, s.reportedStandIn = leader, leader, nil
	return status, former, changed
}
