package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// ResizeConfig holds the parameters of Resize.
type ResizeConfig struct {
	Members []string // Raft addresses of the desired voters
	// Join lists the addresses of nodes that may be about to leave. If no cluster member responds, an unreachable
	// node that is only in Join makes Resize fail, because it may be a voter. A node whose hostname does not
	// resolve counts as gone.
	Join []string
	// MustRespond makes Resize fail if no node in Members or Join responds, because all addresses may be
	// misspelled.
	MustRespond bool

	TLS    *tls.Config                                                       // see PortConfig.ClientTLS
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error) // see PortConfig.Dial
	Report func(step string)                                                 // called with a description of each step
}

// Resize prepares a running cluster for a new member list, through the Raft ports. It demotes the members that the
// list omits, so that they can all stop at once, and promotes listed members that were demoted. Demoted nodes keep
// serving clients. Resize retries until ctx is done. It needs a leader only if a voter is leaving.
//
// Resize fails immediately, without changes, if the list both omits a member and contains an unknown address, which
// may be a typo.
func Resize(ctx context.Context, cfg ResizeConfig) error {
	if len(cfg.Members) == 0 {
		return fmt.Errorf("%w: Members is required", ErrConfig)
	}
	p := openOutboundPort(cfg.TLS, cfg.Dial)
	defer p.Close()
	r := resizer{cfg, p}
	var last error
	for {
		err := r.tryResize(ctx)
		if err == nil && ctx.Err() == nil {
			return nil
		}
		if errors.Is(err, errSuspectList) && ctx.Err() == nil {
			return err
		}
		if ctx.Err() == nil { // keep the last real error, not the cancellation
			last = err
		}
		select {
		case <-ctx.Done():
			return cmp.Or(last, err, ctx.Err())
		case <-time.After(joinInterval):
		}
	}
}

type resizer struct {
	ResizeConfig
	calls Calls
}

var (
	errTransferPending = errors.New("the leader is not in the new member list, and the leadership transfer has not finished")
	errSuspectList     = errors.New("nothing is changed")
)

// tryResize probes the cluster and makes the required changes, all of which are idempotent.
func (r resizer) tryResize(ctx context.Context) error {
	found, failed := r.probeAll(ctx, slices.Concat(r.Members, r.Join))
	members := slices.DeleteFunc(slices.Clone(found), func(n peer.Info) bool { return !n.Member })
	if len(members) == 0 {
		// A standalone server's Raft port accepts connections and then closes them. If Members lists only such a
		// server, assume that nodes in Join that refuse connections are not voters.
		first := failed[r.Members[0]]
		single := len(r.Members) == 1 && (errors.Is(first, io.EOF) || errors.Is(first, syscall.ECONNRESET))
		for _, addr := range r.Join {
			if err := failed[addr]; err != nil && !isUnresolved(err) && !r.isListed(addr) && !(single && errors.Is(err, syscall.ECONNREFUSED)) {
				return fmt.Errorf("%s may be a voter, and no node of the cluster responds: repair the cluster before you shrink it: %w", addr, err)
			}
		}
		if r.MustRespond && len(found) == 0 && !single {
			return fmt.Errorf("no node responds at %s: check that these are Raft addresses, and that the nodes run: %w", strings.Join(r.Members, ", "), first)
		}
		r.Report("no cluster responds, and no node needs to be removed")
		return nil
	}
	// A departed node may have a stale configuration, so prefer the view of the listed nodes.
	if staying := slices.DeleteFunc(slices.Clone(members), func(n peer.Info) bool { return !r.isListed(n.Addr) }); len(staying) > 0 {
		members = staying
	}
	leaves := func(s state.Server) bool { return s.Voter && !r.isListed(s.Addr) }
	omitsVoter := slices.ContainsFunc(members, func(n peer.Info) bool { return slices.ContainsFunc(n.Servers, leaves) })
	if i := slices.IndexFunc(members, func(n peer.Info) bool { return n.Cluster != members[0].Cluster }); i >= 0 && omitsVoter {
		return fmt.Errorf("%w: %s and %s are in different clusters. Correct the list, or see stint status there", errSuspectList, members[0].ProbedAddr, members[i].ProbedAddr)
	}
	id, addr := peer.FindLeader(members)
	leader, err := peer.Probe(ctx, r.calls, addr, id)
	if err != nil || leader.Leader != leader.ID {
		if omitsVoter {
			return errors.New("cannot demote voters, because the cluster has no leader: repair it before you shrink it")
		}
		r.Report("the cluster has no leader, and no voter needs to be demoted")
		return nil
	}
	if err := r.checkListForTypos(ctx, leader, found); err != nil {
		return err
	}
	var liveVoters []state.Server // listed voters that follow this leader
	staying := 0
	for _, s := range leader.Servers {
		i := slices.IndexFunc(members, func(n peer.Info) bool { return n.ID == s.ID && n.Leader == leader.ID })
		if !r.isListed(s.Addr) || (!s.Voter && (i < 0 || !members[i].Demoted)) {
			continue
		}
		if !s.Voter {
			if err := r.sendAdminCommand(ctx, leader, "promote", s, "votes again"); err != nil {
				return err
			}
		}
		staying++
		if i >= 0 {
			liveVoters = append(liveVoters, s)
		}
	}
	if slices.ContainsFunc(leader.Servers, leaves) && 2*len(liveVoters) <= staying {
		return fmt.Errorf("only %d of the %d remaining voters respond, which is not a quorum: start the others first. The list is %s",
			len(liveVoters), staying, strings.Join(r.Members, ", "))
	}
	if !r.isListed(leader.Addr) {
		for _, s := range liveVoters {
			if err = r.sendAdminCommand(ctx, leader, "transfer", s, "takes over the leadership"); err == nil {
				break
			}
		}
		return cmp.Or(err, errTransferPending)
	}
	var errs []error // continue after an error: demoting a live voter may fail until a dead voter is demoted
	for _, s := range leader.Servers {
		if !r.isListed(s.Addr) { // includes non-voters, which could otherwise be promoted soon
			errs = append(errs, r.sendAdminCommand(ctx, leader, "demote", s, "has no vote, and may stop"))
		}
	}
	return errors.Join(errs...)
}

// checkListForTypos returns an error if the list both omits a member and contains an unknown address, which
// suggests a typo. Either condition alone is an ordinary resize. Replacing a member is also allowed if the new node
// is already running.
func (r resizer) checkListForTypos(ctx context.Context, leader peer.Info, found []peer.Info) error {
	var unknown []string
	for _, addr := range r.Members {
		i := slices.IndexFunc(found, func(n peer.Info) bool { return n.ProbedAddr == addr })
		switch {
		case slices.Contains(peer.Addrs(leader.Servers), addr):
		case i < 0:
			unknown = append(unknown, addr+" is not a member, and no node responds there")
		case found[i].Addr != addr:
			unknown = append(unknown, fmt.Sprintf("%s is node %s, which must be listed as %s", addr, found[i].Node, found[i].Addr))
		case found[i].Import || (found[i].Cluster != "" && found[i].Cluster != leader.Cluster):
			unknown = append(unknown, fmt.Sprintf("%s is node %s, which has the state of another cluster", addr, found[i].Node))
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	var omitted []string
	for _, s := range leader.Servers {
		// A non-voter that is down has effectively left already.
		if !r.isListed(s.Addr) && (s.Voter || r.isReachable(ctx, s)) {
			omitted = append(omitted, s.Name()+" at "+s.Addr)
		}
	}
	if len(omitted) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the list omits %s, but %s. Correct the address, or start the new node first",
		errSuspectList, strings.Join(omitted, " and "), strings.Join(unknown, "; "))
}

func (r resizer) isReachable(ctx context.Context, s state.Server) bool {
	_, err := peer.Probe(ctx, r.calls, s.Addr, s.ID)
	return err == nil
}

func (r resizer) isListed(addr string) bool { return slices.Contains(r.Members, addr) }

// sendAdminCommand sends the leader a command about a member.
func (r resizer) sendAdminCommand(ctx context.Context, leader peer.Info, action string, s state.Server, successText string) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	request, _ := json.Marshal(adminCommand{Do: action, ID: s.ID}) // marshaling strings cannot fail
	reply, err := r.calls.Call(ctx, leader.ProbedAddr, leader.ID, rpc.KindAdmin, request)
	if err == nil && len(reply) > 0 {
		rejection := new(adminError)
		err = cmp.Or(json.Unmarshal(reply, rejection), error(rejection))
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", action, s.Name(), err)
	}
	r.Report(s.Name() + " " + successText)
	return nil
}

func (r resizer) probeAll(ctx context.Context, addrs []string) ([]peer.Info, map[string]error) {
	return peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return peer.Probe(ctx, r.calls, addr, "") })
}
