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
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/embedded"
)

const (
	membersPollInterval = time.Second      // how often a single server rereads its members file
	waitLogInterval     = 10 * time.Second // how often a single server logs why it cannot become a Raft node yet
)

// runsAsSingleServer reports whether the node starts without Raft: its members file lists no other node, and
// neither its options nor its data directory require Raft. The same command line thus works for any number of
// nodes, and a lone node avoids Raft's overhead.
func (c *serveOptions) runsAsSingleServer() bool {
	r := c.Raft
	if r.MembersFile == "" || r.Addr == "" || len(r.Join) > 0 || c.Durability != "" || r.Log != "" || r.StaleDenials || r.AwaitShard {
		return false
	}
	// If the scan fails, start as a Raft node, whose startup reports the error.
	holds, err := persist.ScanDir(c.Dir)
	if err != nil || holds.RaftLog || holds.Import || (r.AwaitRestore && !holds.State) {
		return false
	}
	members, err := r.Members()
	return err == nil && slices.Equal(members, []string{advertisedAddr(r)})
}

// singleServerOptions returns a copy of the options with Raft turned off.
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

// openSplitBrainDetector starts split-brain detection for a single server. It opens the Raft port, so that other
// nodes can detect this server too.
func openSplitBrainDetector(r embedded.Raft, log *slog.Logger) *cluster.Lookout {
	var members []string // the last valid list; only the detector's goroutine uses it
	port := cluster.PortConfig{Advertise: advertisedAddr(r), Members: func() []string {
		if list, err := r.Members(); err == nil { // waitForOtherMembers logs the error
			members = list
		}
		return members
	}}
	var err error
	port.Listener, err = net.Listen("tcp", r.Addr)
	if err != nil {
		log.Warn("cannot open the Raft port; this server will need it once its members file lists other nodes", "error", err)
	}
	if r.TLSCert != "" {
		configureRaftPortTLS(&port, r)
	}
	return cluster.OpenLookout(r.NodeID, port, log)
}

// configureRaftPortTLS makes the port reload the Raft certificates for each handshake, because they may be
// installed after a single server has started. Until the certificates load, the port trusts no peer.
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

// waitForOtherMembers polls the members file. It returns true when the single server should restart as a Raft node,
// or false when ctx ends. Either way it closes the detector.
//
// The restart waits until all other listed nodes are running and empty, because an earlier restart would cause an
// outage. The server also restarts if another cluster has a majority of the members ("outvoted"). As a Raft node it
// then serves no clients, and bootstraps a cluster from its own state if the other cluster goes away.
func waitForOtherMembers(ctx context.Context, node embedded.Config, detector *cluster.Lookout, log *slog.Logger) bool {
	defer detector.Close()
	node.Logger = slog.New(slog.DiscardHandler)
	for logged := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(grid.Until(time.Now(), membersPollInterval)):
		}
		_, outvoted := detector.SecondLimiter()
		grows, err := shouldRestartAsRaftNode(ctx, node, outvoted)
		if grows {
			return true
		}
		if err != nil && ctx.Err() == nil && time.Since(logged) >= waitLogInterval {
			logged = time.Now()
			log.Warn("the members file has changed, but this single server cannot become a cluster node yet", "why", err)
		}
	}
}

// shouldRestartAsRaftNode reports whether the members file lists other nodes, and this server either could
// bootstrap a cluster with them now or is outvoted by another cluster.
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
	if err := node.Validate(); err != nil { // validate now: the single server started without checking the Raft certificates
		return false, err
	}
	config, err := tools.RaftTLS(node.Raft)
	if err == nil && !outvoted {
		err = cluster.CheckFounders(ctx, cluster.PortConfig{Join: slices.Delete(members, own, own+1), ClientTLS: config})
	}
	return err == nil, err
}
