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

// responder is another node that answers.
type responder struct {
	peer.Info
	log logPosition // zero while it starts
}

// surveyNodes returns the nodes that answer. unclear is not nil if a node runs but cannot be contacted: it may have a quorum.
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

// probeNode asks the node at an address who it is and where its log ends. It tries several times, because a node closes its
// connections when it begins to take part in Raft, and a link that has failed is not dialed again at once.
func (p *Planner) probeNode(ctx context.Context, addr string) (n responder, err error) {
	for attempt := 1; ; attempt++ {
		var b failover.Ballot // an empty ballot commits nobody, and the response has the end of the log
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

// isHandshakeRejection reports whether a call has failed although there is a node at the address.
func isHandshakeRejection(err error) bool {
	alert, _ := errors.AsType[*net.OpError](err)
	return (alert != nil && alert.Op == "remote error") || errors.As(err, new(*port.RefusedError)) ||
		errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError))
}
