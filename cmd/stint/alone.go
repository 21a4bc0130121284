package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

const (
	membersPollInterval = time.Second      // a server that is alone reads its members file this often
	waitLogInterval     = 10 * time.Second // and logs this often why it cannot grow
)

// runsAsSingleServer reports whether a node runs as a single server: its members file lists nobody else, and neither its options nor
// its directory need Raft. So one command line serves for any number of nodes, and one node keeps its speed.
func (c *serveOptions) runsAsSingleServer() bool {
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
	return err == nil && slices.Equal(members, []string{advertisedAddr(r)})
}

// singleServerOptions returns the options of the server that such a node is.
func (c *serveOptions) singleServerOptions() *serveOptions {
	single := *c
	single.Raft = embedded.Raft{ClientAdvertise: c.Raft.ClientAdvertise}
	return &single
}

func advertisedAddr(r embedded.Raft) string {
	if r.Advertise != "" {
		return r.Advertise
	}
	return r.Addr
}

// openSplitBrainDetector opens the Raft port of a server that is alone. That tells the other nodes that it is not down.
func openSplitBrainDetector(r embedded.Raft, log *slog.Logger) *cluster.Lookout {
	var members []string // the last valid list; only the lookout's goroutine uses it
	port := cluster.PortConfig{Advertise: advertisedAddr(r), Members: func() []string {
		if list, err := r.Members(); err == nil { // waitForOtherMembers logs the error
			members = list
		}
		return members
	}}
	var err error
	port.Listener, err = net.Listen("tcp", r.Addr)
	if err != nil {
		log.Warn("the Raft port cannot be opened, which this server needs once its members file lists other nodes", "error", err)
	}
	if r.TLSCert != "" {
		configureRaftPortTLS(&port, r)
	}
	return cluster.OpenLookout(r.NodeID, port, log)
}

// configureRaftPortTLS reads the Raft certificates for each handshake, because a single server may get them only later. Without
// them it trusts no peer.
func configureRaftPortTLS(port *cluster.PortConfig, r embedded.Raft) {
	load := func() *tls.Config {
		config, err := tools.RaftTLS(r)
		if err != nil || config.RootCAs == nil {
			config = &tls.Config{RootCAs: x509.NewCertPool()}
		}
		config.MinVersion, config.SessionTicketsDisabled = tls.VersionTLS13, true
		config.ClientCAs, config.ClientAuth = config.RootCAs, tls.RequireAndVerifyClientCert
		return config
	}
	port.GetClientTLS = load
	port.ServerTLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return load(), nil }}
}

func describeSplitBrain(detector *cluster.Lookout) string {
	text, _ := detector.SecondLimiter()
	return text
}

// waitForOtherMembers returns true when the server is to restart as a node, or false when ctx ends, and closes the lookout. Until
// all listed nodes run empty, a restart would be an outage. A server that is outvoted restarts too: a node serves no
// clients while another cluster has the majority, and founds one with its state if that goes away.
func waitForOtherMembers(ctx context.Context, node embedded.Config, detector *cluster.Lookout, log *slog.Logger) bool {
	defer detector.Close()
	node.Logger = slog.New(slog.DiscardHandler)
	for logged := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(membersPollInterval):
		}
		_, outvoted := detector.SecondLimiter()
		grows, err := shouldRestartAsRaftNode(ctx, node, outvoted)
		if grows {
			return true
		}
		if err != nil && ctx.Err() == nil && time.Since(logged) >= waitLogInterval {
			logged = time.Now()
			log.Warn("the members file has changed, but this server stays a single one", "why", err)
		}
	}
}

// shouldRestartAsRaftNode reports whether other nodes are listed, and the server could found a cluster with them now or is outvoted.
func shouldRestartAsRaftNode(ctx context.Context, node embedded.Config, outvoted bool) (bool, error) {
	members, err := node.Raft.Members()
	if err != nil {
		return false, err
	}
	own := slices.Index(members, advertisedAddr(node.Raft))
	switch {
	case own < 0:
		return false, errors.New("the members file omits this node, " + advertisedAddr(node.Raft))
	case len(members) == 1:
		return false, nil
	}
	if err := node.Validate(); err != nil { // a single server has needed no Raft certificates
		return false, err
	}
	config, err := tools.RaftTLS(node.Raft)
	if err == nil && !outvoted {
		err = cluster.CheckFounders(ctx, cluster.PortConfig{Join: slices.Delete(members, own, own+1), ClientTLS: config})
	}
	return err == nil, err
}
