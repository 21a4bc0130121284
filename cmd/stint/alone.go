package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

const (
	lookForOthers = time.Second      // a server that is alone reads its members file this often
	logWaitEvery  = 10 * time.Second // and logs this often why it cannot grow
)

// alone reports whether a node runs as a single server: its members file lists nobody else, and neither its options nor
// its directory need Raft. So one command line serves for any number of nodes, and one node keeps its speed.
func (c *serveOptions) alone() bool {
	r := c.Raft
	if r.MembersFile == "" || r.Addr == "" || len(r.Join) > 0 || c.Durability != "" || r.Log != "" || r.StaleDenials || r.AwaitShard {
		return false
	}
	// Any error is reported by the start as a node.
	holds, err := persist.ScanDir(c.Dir)
	if err != nil || holds.RaftLog || holds.Import || (r.AwaitRestore && !holds.State) {
		return false
	}
	members, err := r.Members()
	return err == nil && slices.Equal(members, []string{advertised(r)})
}

// single returns the options of the server that such a node is.
func (c *serveOptions) single() *serveOptions {
	single := *c
	single.Raft = embedded.Raft{ClientAdvertise: c.Raft.ClientAdvertise}
	return &single
}

func advertised(r embedded.Raft) string {
	if r.Advertise != "" {
		return r.Advertise
	}
	return r.Addr
}

// awaitOthers returns true when the members file lists other nodes and all of them run empty, or false when ctx ends. Until
// then a restart as a node would be an outage. Meanwhile the Raft port accepts connections and closes them, which tells
// the others that this node is not down.
func awaitOthers(ctx context.Context, node embedded.Config, log *slog.Logger) bool {
	r := node.Raft
	node.Logger = slog.New(slog.DiscardHandler)
	var accepting sync.WaitGroup
	defer accepting.Wait()
	if l, err := net.Listen("tcp", r.Addr); err != nil {
		log.Warn("the Raft port cannot be opened, which this server needs once its members file lists other nodes", "error", err)
	} else {
		defer l.Close()
		accepting.Go(func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				_ = c.Close()
			}
		})
	}
	for logged := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(lookForOthers):
		}
		grows, err := canGrow(ctx, node)
		if grows {
			return true
		}
		if err != nil && ctx.Err() == nil && time.Since(logged) >= logWaitEvery {
			logged = time.Now()
			log.Warn("the members file has changed, but this server stays a single one", "why", err)
		}
	}
}

// canGrow reports whether other nodes are listed, and the server could found a cluster with them now.
func canGrow(ctx context.Context, node embedded.Config) (bool, error) {
	members, err := node.Raft.Members()
	if err != nil {
		return false, err
	}
	own := slices.Index(members, advertised(node.Raft))
	switch {
	case own < 0:
		return false, errors.New("the members file omits this node, " + advertised(node.Raft))
	case len(members) == 1:
		return false, nil
	}
	if err := node.Validate(); err != nil { // a single server has needed no Raft certificates
		return false, err
	}
	config, err := tools.RaftTLS(node.Raft)
	if err == nil {
		err = cluster.CheckFounders(ctx, cluster.PortConfig{Join: slices.Delete(members, own, own+1), ClientTLS: config})
	}
	return err == nil, err
}
