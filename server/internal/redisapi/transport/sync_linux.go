package transport

// On a single node, the replies to billed checks wait for a sync of the journal. An event loop keeps such a connection
// and serves others meanwhile. It asks for one sync for all the connections of a poll, and then writes their replies
// together. That saves a goroutine wakeup and an empty read for each request, and makes the syncs fewer.
//
// The loop waits only at the end of a connection's input. In any other case, and if more input arrives meanwhile, a
// goroutine takes the connection and waits in Flush.

// syncGroup is the connections of one poll whose replies wait for the same sync.
type syncGroup struct {
	conns  []*conn // an element is nil once its connection has left the loop
	onSync func()  // makes the loop write the replies; any goroutine may call it
}

// syncWait is a connection's place in a syncGroup. The zero value means that it does not wait.
type syncWait struct {
	group *syncGroup
	index int
}

// holdUntilSync makes c wait for the next sync, and reports whether its session allows that. c.collected must be set,
// so that a goroutine can take over at any time.
func (l *eventLoop) holdUntilSync(c *conn) bool {
	if sess, ok := c.sess.(Holder); !ok || l.s.o.AfterSync == nil || !sess.CanRelease() {
		return false
	}
	if l.unsynced == nil {
		l.unsynced = l.newSyncGroup()
	}
	g := l.unsynced
	c.awaitsSync = syncWait{g, len(g.conns)}
	g.conns = append(g.conns, c)
	return true
}

func (l *eventLoop) newSyncGroup() *syncGroup {
	if last := len(l.spareGroups) - 1; last >= 0 {
		g := l.spareGroups[last]
		l.spareGroups = l.spareGroups[:last]
		return g
	}
	g := new(syncGroup)
	release := func() { l.releaseSynced(g) }
	g.onSync = func() { l.post(release) }
	return g
}

// requestSync asks for a sync for the connections that have begun to wait since the last call.
func (l *eventLoop) requestSync() {
	if g := l.unsynced; g != nil {
		l.unsynced = nil
		l.s.o.AfterSync(g.onSync)
	}
}

// releaseSynced writes the replies that have waited for g's sync.
func (l *eventLoop) releaseSynced(g *syncGroup) {
	for _, c := range g.conns {
		if c == nil {
			continue
		}
		c.awaitsSync, c.collected = syncWait{}, collectedBatch{}
		l.out = c.sess.(Holder).Release(l.out)
		l.pendingWrites = append(l.pendingWrites, pendingWrite{c, len(l.out)})
		if len(l.out) >= flushThreshold {
			l.flushReplies()
		}
	}
	l.flushReplies()
	clear(g.conns)
	g.conns = g.conns[:0]
	if len(l.spareGroups) < maxSpareGroups {
		l.spareGroups = append(l.spareGroups, g)
	}
}

const maxSpareGroups = 64

// leaveSyncGroup ends c's wait on the event loop, if there is one.
func (c *conn) leaveSyncGroup() {
	if w := c.awaitsSync; w.group != nil {
		w.group.conns[w.index] = nil
		c.awaitsSync = syncWait{}
	}
}
