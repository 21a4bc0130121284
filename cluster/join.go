package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
)

// PortConfig is what a node needs to meet others.
type PortConfig struct {
	Listener  net.Listener // closed by Close
	Advertise string       // host:port at which other nodes reach it
	ServerTLS *tls.Config  // both nil: without TLS
	ClientTLS *tls.Config

	// Dial connects to the Raft ports of other nodes. If it is nil, a net.Dialer does.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// GetClientTLS, if set, replaces ClientTLS at each dial, so that certificates and CAs can be reloaded. ServerTLS
	// has GetConfigForClient for that.
	GetClientTLS func() *tls.Config
	// CertificateExpiry, if set, returns when other nodes stop accepting this one's certificate. It must be quick.
	CertificateExpiry func() time.Time

	// Join has addresses of Raft ports where a cluster may be; this node's own may be among them. Expect, if
	// above 0, is how many nodes start a new cluster: exactly those of Join, when all of them answer and are
	// empty.
	Join   []string
	Expect int

	// Members, if set, returns the sorted addresses of the nodes that the cluster is to have, or nil while they are
	// unknown. They take the place of Join and Expect, and the leader removes other members. It must be quick.
	Members func() []string

	// AwaitRestore keeps a new cluster from being bootstrapped without a state: see [Group.BeginRestore].
	AwaitRestore bool
}

const (
	joinEvery    = 250 * time.Millisecond // a node without a cluster looks for one this often
	joinLogEvery = 10 * time.Second       // and logs this often why it has none
)

// begin takes part in Raft if this node is a member. Otherwise it starts a cluster of its own if it has no
// Raft port, and looks for other nodes if it has one.
func (g *Group) begin() error {
	g.openPort()
	has, err := raft.HasExistingState(g.cfg.Log, g.cfg.Log, g.cfg.Snapshots)
	if err != nil {
		return fmt.Errorf("look for the state of Raft in %s: %w", g.cfg.Dir, err)
	}
	if has && g.cluster() == "" {
		if has, err = g.resumeFounding(); err != nil {
			return err
		}
	}
	member := has || g.cluster() != "" // a member without a state was added, and stopped before the leader sent it one
	if err := checkImportMark(&g.cfg, member, g.hasImport()); err != nil {
		return err
	}
	g.restoreWait.begin(g, member)
	switch {
	case has:
		if err := g.recoverQuorum(); err != nil {
			return err
		}
	case member:
	case g.calls != nil:
		g.joining.Go(g.join)
		return nil
	default:
		g.foundingLevel = formatLevel()
		if err := g.bootstrap([]raft.Server{{Suffrage: raft.Voter, ID: g.id, Address: soloAddr}}); err != nil {
			return err
		}
	}
	if err := cmp.Or(g.forks.check(), g.membership.load(g.cfg.Log)); err != nil { // after a recovery, which ends both
		return err
	}
	return g.start()
}

// bootstrap writes the first list of members of a new cluster.
func (g *Group) bootstrap(servers []raft.Server) error {
	if g.hasImport() {
		if err := g.cfg.Log.Set(keyImport, []byte("begun")); err != nil {
			return fmt.Errorf("found a cluster: %w", err)
		}
	}
	err := raft.BootstrapCluster(g.raftConfig(nil), g.cfg.Log, g.cfg.Log, g.cfg.Snapshots, g.cfg.transport, raft.Configuration{Servers: servers})
	if err != nil {
		return fmt.Errorf("found a cluster: %w", err)
	}
	return g.setCluster(identity.RandomID()) // last: resumeFounding relies on it
}

// resumeFounding continues a bootstrap that a crash has interrupted. It returns false if the members were not
// written yet. The node then begins as if its folder were empty.
func (g *Group) resumeFounding() (founded bool, err error) {
	last, err := g.cfg.Log.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the log of Raft: %w", err)
	}
	if last > 0 {
		return true, g.setCluster(identity.RandomID())
	}
	// BootstrapCluster writes the term first, and refuses a folder that has one.
	if err := g.cfg.Log.SetUint64([]byte(keyTerm), 0); err != nil {
		return false, fmt.Errorf("found a cluster: %w", err)
	}
	return false, nil
}

// join is the goroutine of a node with an empty folder. The node takes part in Raft when it has founded a
// cluster, or a cluster has added it.
func (g *Group) join() {
	begun, logged := time.Now(), time.Time{}
	for g.ctx.Err() == nil {
		joined, why, err := g.tryToJoin()
		if joined && err == nil {
			g.trouble.Store(nil)
			err = g.start()
		}
		if err != nil {
			g.fatal(err)
		}
		if joined || err != nil {
			return
		}
		trouble := "this node is not yet part of a cluster: " + why
		g.trouble.Store(&trouble)
		if now := time.Now(); now.Sub(begun) > 2*time.Second && now.Sub(logged) > joinLogEvery {
			logged = now
			g.log.Info("this node is not yet part of a cluster", "why", why)
		}
		select {
		case <-g.ctx.Done():
		case <-time.After(joinEvery):
		}
	}
}

// tryToJoin looks for a cluster once. An error ends the node; why is the reason to wait.
func (g *Group) tryToJoin() (joined bool, why string, err error) {
	join, expect := g.cfg.Port.seeds()
	found, missing := g.probe(join)
	g.absence.note(found, missing, join, len(missing)) // one that is merely unreachable may serve, or be a single server
	g.restoreWait.observe(found)
	members := slices.DeleteFunc(slices.Clone(found), func(n peer.Info) bool { return !n.Member })
	for _, n := range members {
		if n.HasMember(string(g.id)) && !g.hasImport() { // as the leader, it would replace the cluster's state with its own
			return true, "", g.setCluster(n.Cluster)
		}
	}
	switch {
	case g.cfg.Port.omits(g.addr()):
		return false, "its own address " + g.addr() + " is not in its members file", nil
	case len(members) > 0 && g.hasImport():
		why = fmt.Sprintf("this node brings a state along, but there is a cluster already at %s: to join it without that state, move this node's data directory away", members[0].Addr)
		if g.cfg.Port.declared() != nil { // the file may change; until then the split-brain detector excludes the node
			return false, why, nil
		}
		return false, "", errors.New(why)
	case len(members) > 0:
		leader, addr := peer.FindLeader(members)
		if leader == "" {
			return false, "the cluster has no leader now", nil
		}
		ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
		defer cancel()
		if err := g.askToJoin(ctx, addr, leader); err != nil {
			return false, "the leader has not taken it in: " + err.Error(), nil
		}
		return false, "the leader is taking it in", nil
	case versionConflict(missing) != "":
		return false, versionConflict(missing), nil
	case expect == 0:
		return false, "no node of --join is part of a cluster; --bootstrap-expect founds a new one", nil
	case len(missing) > 0:
		return false, "to found a cluster all nodes of --join or --members must be there; missing: " + strings.Join(slices.Sorted(maps.Keys(missing)), ", "), nil
	}
	return g.foundCluster(found)
}

// joinRequest asks the leader to add a node.
type joinRequest struct {
	ID, Node, Addr string
	Level          int
	Durability     string // strict: older versions ask for it
}

func (g *Group) askToJoin(ctx context.Context, addr, leader string) error {
	return g.askLeader(ctx, addr, leader, rpc.KindJoin, joinRequest{string(g.id), g.cfg.NodeID, g.addr(), formatLevel(), "strict"})
}

// foundCluster starts a cluster with the nodes that were found, if that is this node's task: it is the first
// of --join, or has a state for the cluster.
func (g *Group) foundCluster(found []peer.Info) (founded bool, why string, err error) {
	own := g.describe()
	if len(own.Join) != own.Expect {
		return false, fmt.Sprintf("--join lists %d addresses, and --bootstrap-expect is %d", len(own.Join), own.Expect), nil
	}
	founder, imports, listed := found[0], 0, false
	nodes := map[string]string{}
	for _, n := range found {
		if n.Cluster != "" {
			return false, fmt.Sprintf("node %s at %s was part of a cluster before and is waiting for it", n.Node, n.Addr), nil
		}
		// Members files change one by one, and a node with a state bootstraps alone in any case.
		if (!slices.Equal(n.Join, own.Join) || n.Expect != own.Expect) && !(own.Import && own.Declared != nil) {
			return false, fmt.Sprintf("node %s at %s has another list or number: --join %s --bootstrap-expect %d there, --join %s --bootstrap-expect %d here",
				n.Node, n.Addr, strings.Join(n.Join, ","), n.Expect, strings.Join(own.Join, ","), own.Expect), nil
		}
		if other, twice := nodes[n.Node]; twice {
			return false, fmt.Sprintf("two nodes are called %s: those at %s and %s; give one another --node-id", n.Node, other, n.Addr), nil
		}
		nodes[n.Node] = n.Addr
		listed = listed || n.ID == own.ID
		if n.Import {
			founder = n
			imports++
		}
	}
	switch {
	case imports > 1:
		return false, "more than one node brings a state along: a cluster can begin with only one, so decide whose to keep, and move the data directories of the others away", nil
	case imports == 0 && awaitsRestore(found):
		return false, whyAwaitsRestore, nil
	case !listed:
		return false, fmt.Sprintf("this node's own address %s is not in --join %s", own.Addr, strings.Join(own.Join, ",")), nil
	case founder.ID != own.ID:
		return false, fmt.Sprintf("node %s is about to found the cluster", founder.Node), nil
	}
	var servers []raft.Server
	g.foundingLevel = own.Level
	for _, n := range found {
		g.foundingLevel = min(g.foundingLevel, n.Level)
		if own.Import && n.ID != own.ID {
			// Any voter may become the first leader, but that must be the node with the state. The others are
			// added after it.
			continue
		}
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(n.ID), Address: raft.ServerAddress(n.Addr)})
	}
	if err := g.bootstrap(servers); err != nil {
		return false, "", err
	}
	g.log.Info("this node has founded a cluster", "cluster", g.cluster(), "nodes", strings.Join(own.Join, ", "))
	return true, "", nil
}
