package recovery

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster/internal/failover"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

const (
	surveyAttempts = 3
	surveyPause    = 100 * time.Millisecond
)

// responder is a node that replied to a probe.
type responder struct {
	peer.Info
	log logPosition // end of the node's log; zero if the node cannot vote, as while it is starting
}

// surveyNodes probes all known addresses and returns the nodes that reply. It also returns an error if a running
// node fails the handshake, because that node might be part of a quorum.
func (p *Planner) surveyNodes(ctx context.Context) (others []responder, unclear error) {
	if p.Calls == nil {
		return nil, ErrNoCluster
	}
	addrs := slices.Clone(p.Addrs)
	for _, s := range p.Members.Servers {
		if string(s.ID) != p.ID {
			addrs = append(addrs, peer.TrimID(string(s.Address)))
		}
	}
	addrs = peer.SortedSet(addrs)
	ctx, cancel := context.WithTimeout(ctx, peer.ProbeTimeout)
	defer cancel()
	all := make([]responder, len(addrs))
	errs := make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { all[i], errs[i] = p.probeNode(ctx, addr) })
	}
	wg.Wait()
	for i, n := range all {
		switch {
		case isHandshakeRejection(errs[i]):
			unclear = rpc.Errorf("a node runs at %s, but cannot be contacted: correct --raft-tls-cert, --raft-tls-key and --raft-tls-ca, or stop that node: %v", addrs[i], errs[i])
		case n.ID != "" && n.ID != p.ID && !slices.ContainsFunc(others, func(o responder) bool { return o.ID == n.ID }):
			others = append(others, n)
		}
	}
	return others, unclear
}

// probeNode requests the identity and the last log position of the node at addr. It retries, because a node closes
// its connections when it starts Raft, and a failed link is not redialed immediately.
func (p *Planner) probeNode(ctx context.Context, addr string) (n responder, err error) {
	for attempt := 1; ; attempt++ {
		var b failover.Ballot // polling with an empty ballot is harmless, and the reply has the log position
		if err = rpc.CallJSON(ctx, p.Calls, addr, "", rpc.KindProbe, nil, &n.Info); err == nil {
			err = rpc.CallJSON(ctx, p.Calls, addr, "", rpc.KindPoll, failover.Ballot{}, &b)
		}
		n.log = logPosition{b.LastTerm, b.LastIndex}
		if err == nil || attempt == surveyAttempts {
			return n, err
		}
		select {
		case <-ctx.Done():
			return n, err
		case <-time.After(surveyPause):
		}
	}
}

// isHandshakeRejection reports whether err is a failed TLS or protocol handshake, which shows that a node is
// running at the address.
func isHandshakeRejection(err error) bool {
	alert, _ := errors.AsType[*net.OpError](err)
	return (alert != nil && alert.Op == "remote error") || errors.As(err, new(*port.RefusedError)) ||
		errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError))
}
