package cluster

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// sim is a cluster in virtual time, in one process, with links that can be cut.
type sim struct {
	t     testing.TB
	nodes []*node
	trans []*raft.InmemTransport

	mu    sync.Mutex
	cut   map[[2]int]bool
	moves map[int]int // how often a node has moved to another address

	ports   sync.Map // *PortConfig to *simPort: one for each start of a node
	refused sync.Map // [2]int: the calls of one node to another find its port closed
	frozen  sync.Map // int: calls to a node get no response
}

// node is the Group of a node, nil before it was started.
func (s *sim) node(i int) *Group {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i >= len(s.nodes) {
		return nil
	}
	return s.nodes[i].live.Load()
}

func (s *sim) isCut(i, j int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cut[[2]int{i, j}]
}

// link cuts or mends the links between two nodes, both ways.
func (s *sim) link(i, j int, on bool) {
	s.mu.Lock()
	s.cut[[2]int{i, j}], s.cut[[2]int{j, i}] = !on, !on
	s.mu.Unlock()
	if on {
		s.trans[i].Connect(s.addr(j), s.trans[j])
		s.trans[j].Connect(s.addr(i), s.trans[i])
	} else {
		s.trans[i].Disconnect(s.addr(j))
		s.trans[j].Disconnect(s.addr(i))
	}
}

// addr is the address of a node: its last digit says which one it is.
func (s *sim) addr(i int) raft.ServerAddress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return raft.ServerAddress(fmt.Sprint("sim", 10*s.moves[i]+i))
}

// newSim makes n nodes, the last extra of which have no vote, that are a cluster.
func newSim(t testing.TB, n, extra int, conf func(i int, c *Config)) *sim {
	return newSplitSim(t, n, extra, n, conf)
}

// newSplitSim is newSim where the nodes from split on are a second cluster.
func newSplitSim(t testing.TB, n, extra, split int, conf func(i int, c *Config)) *sim {
	s := &sim{t: t, cut: map[[2]int]bool{}, moves: map[int]int{}}
	var servers []raft.Server
	for i := range n {
		_, tr := raft.NewInmemTransport(s.addr(i))
		s.trans = append(s.trans, tr)
		nd := newNode(t, fmt.Sprint("n", i), nil)
		nd.conf = func(c *Config) {
			c.Port = &PortConfig{Advertise: string(s.addr(i))}
			s.trans[i].Connect(s.addr(i), s.trans[i])
			s.openPort(i, c)
			c.ElectionTimeout = time.Second
			c.DecisionTimeout = 500 * time.Millisecond
			c.Dir = ""
			if conf != nil {
				conf(i, c)
			}
		}
		s.nodes = append(s.nodes, nd)
		id, cluster := fmt.Sprintf("%016x", i), "c"
		if i >= split {
			cluster = "d"
		}
		for k, v := range map[string]string{string(keyNode): nd.name, string(keyIncarnation): id, string(keyCluster): cluster} {
			if err := nd.log.Set([]byte(k), []byte(v)); err != nil {
				t.Fatal(err)
			}
		}
		suffrage := raft.Voter
		if i >= n-extra {
			suffrage = raft.Nonvoter
		}
		servers = append(servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(nd.name + "." + id), Address: s.addr(i)})
	}
	for i, nd := range s.nodes {
		c := raft.DefaultConfig()
		c.LocalID = servers[i].ID
		c.Logger = newRaftLogger(testLogger(t))
		members := servers[:split]
		if i >= split {
			members = servers[split:]
		}
		if err := raft.BootstrapCluster(c, nd.log, nd.log, nd.snaps, s.trans[i], raft.Configuration{Servers: members}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range s.nodes {
		s.connect(i)
		s.nodes[i].start()
	}
	return s
}

// connect connects a node to all others, as far as its links are not cut.
func (s *sim) connect(i int) {
	for j := range s.nodes {
		if j != i && j < len(s.trans) {
			s.link(i, j, true)
		}
	}
}

func (s *sim) stop() {
	for _, n := range s.nodes {
		n.stop()
	}
	time.Sleep(time.Minute) // Raft's goroutines that wait for an answer give up
}

// restart stops a node and starts it again with what it has on disk.
func (s *sim) restart(i int) {
	s.nodes[i].stop()
	s.start(i)
}

// halt stops a node, which answers nobody from then on.
func (s *sim) halt(i int) {
	s.nodes[i].stop()
	s.nodes[i].live.Store(nil)
	for j := range s.nodes {
		if j != i {
			s.trans[j].Disconnect(s.addr(i))
		}
	}
}

// move gives a node that is halted another address.
func (s *sim) move(i int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moves[i]++
}

// wipe has a node that is halted lose its folder, and join again when it starts.
func (s *sim) wipe(i int) {
	nd := s.nodes[i]
	nd.log, nd.snaps = newMemLog(), newMemSnapshots()
	conf := nd.conf
	nd.conf = func(c *Config) {
		conf(c)
		for j := range s.nodes {
			c.Port.Join = append(c.Port.Join, string(s.addr(j)))
		}
	}
}

// copy starts a node with a copy of the folder of another one, at an address of its own.
func (s *sim) copy(i int) (twin int) {
	twin = len(s.nodes)
	nd := newNode(s.t, s.nodes[i].name, nil)
	nd.conf = func(c *Config) {
		s.nodes[i].conf(c)
		c.Port.Advertise = string(s.addr(twin))
		s.openPort(twin, c)
	}
	for _, k := range [][]byte{keyNode, keyIncarnation, keyCluster} {
		v, err := s.nodes[i].log.Get(k)
		if err == nil {
			err = nd.log.Set(k, v)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	_, tr := raft.NewInmemTransport(s.addr(twin))
	s.mu.Lock()
	s.nodes, s.trans = append(s.nodes, nd), append(s.trans, tr)
	s.mu.Unlock()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = s.node(i).id, newRaftLogger(testLogger(s.t))
	if err := raft.BootstrapCluster(c, nd.log, nd.log, nd.snaps, tr, s.node(i).raft.GetConfiguration().Configuration()); err != nil {
		s.t.Fatal(err)
	}
	s.connect(twin)
	nd.start()
	return twin
}

// leader waits until a node leads, and gives its number.
func (s *sim) leader() int {
	for {
		for i := range s.nodes {
			if n := s.node(i); n != nil && n.isReady() && n.term.Load() != 0 {
				return i
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// start starts a node that was stopped.
func (s *sim) start(i int) {
	_, s.trans[i] = raft.NewInmemTransport(s.addr(i))
	for j := range s.nodes {
		if j != i {
			s.link(i, j, !s.isCut(i, j))
		}
	}
	s.nodes[i].start()
}

// TestNothingAcknowledgedIsLost runs clients on random nodes in virtual time, while
// links are cut, nodes are stopped and leaderships handed over. At the end the
// units that were acknowledged are gone, and of the others only those whose
// outcome was unknown may be; and all nodes have the same state.
func TestNothingAcknowledgedIsLost(t *testing.T) { simulateSeeds(t, 1, 1) }

func simulateSeeds(t *testing.T, first, seeds uint64) {
	for i := range seeds {
		seed := first + i
		testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) { simulate(t, seed) })
		if t.Failed() {
			t.Fatalf("with seed %d", seed)
		}
	}
}

func simulate(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 7))
	s := newSim(t, 3, 0, func(_ int, c *Config) { c.SnapshotBytes = 4 << 10 })
	defer s.stop()
	time.Sleep(5 * time.Second)
	var mu sync.Mutex
	acked, unknown, down := 0, 0, 0
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for c := range 4 {
		own := rand.New(rand.NewPCG(seed, uint64(100+c)))
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(own.IntN(30)) * time.Millisecond):
				}
				// One that is being restarted answers that it is stopping. A lock
				// around that would stop the virtual time.
				got, o := do(s.node(own.IntN(3)), "take k 1")
				mu.Lock()
				switch {
				case o == store.Decided && strings.HasPrefix(got, "1 "):
					acked++
				case o == store.Unknown:
					unknown++
				default:
					down++
				}
				mu.Unlock()
			}
		})
	}
	for range 12 {
		time.Sleep(time.Duration(500+rng.IntN(4000)) * time.Millisecond)
		i := rng.IntN(3)
		switch rng.IntN(8) {
		case 0, 1:
			s.link(i, (i+1)%3, false)
			if rng.IntN(2) == 0 {
				s.link(i, (i+2)%3, false)
			}
		case 6:
			s.crash(i)
		case 2, 3, 7:
			s.refused.Clear()
			for i := range 3 {
				s.link(i, (i+1)%3, true)
			}
		case 4:
			s.restart(i)
		case 5:
			_ = s.nodes[i].Transfer("")
		}
	}
	close(stop)
	clients.Wait()
	s.refused.Clear()
	for i := range 3 {
		s.link(i, (i+1)%3, true)
	}
	var left string
	for range 100 {
		var o store.Outcome
		left, o = do(s.nodes[0].Group, "peek k")
		if o == store.Decided {
			break
		}
		time.Sleep(time.Second)
	}
	n, err := strconv.Atoi(strings.TrimSuffix(left, ";"))
	if used := 1_000_000 - n; err != nil || used < acked || used > acked+unknown {
		t.Errorf("seed %d: %d acknowledged, %d unknown, and %q are left, which is %d used", seed, acked, unknown, left, used)
	}
	if acked == 0 {
		t.Errorf("seed %d: nothing was acknowledged; %d unknown, %d refused", seed, unknown, down)
	}
	var hashes []string
	for range 120 {
		hashes = hashes[:0]
		for _, n := range s.nodes {
			h, i := n.StateHash()
			hashes = append(hashes, fmt.Sprintf("%s after %d", h, i))
		}
		if hashes[0] == hashes[1] && hashes[1] == hashes[2] {
			return
		}
		time.Sleep(time.Second)
	}
	t.Errorf("seed %d: the states have the hashes %q", seed, hashes)
}
