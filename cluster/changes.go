package cluster

// Changes receives a value after the leader or the members in Status may have changed. Signals coalesce, and there
// is one channel, so only one goroutine may read it: a server.Server does, for its Sentinel events.
func (g *Group) Changes() <-chan struct{} { return g.changes }

func (g *Group) signalChange() {
	signal(g.changes)
	g.shards.Changed()
}

// signal wakes the reader of a channel with room for one value.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
