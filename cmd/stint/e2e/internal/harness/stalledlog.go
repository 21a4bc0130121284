//go:build unix

package harness

// StallLog makes the log of a simulated node block, as a pipe does that nobody reads. That outlasts restarts, and ends
// with ReadLog or the test.
func (n *Node) StallLog() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.logRead == nil {
		n.logRead = make(chan struct{})
	}
}

// ReadLog ends StallLog.
func (n *Node) ReadLog() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.logRead != nil {
		close(n.logRead)
		n.logRead = nil
	}
}

// HeldLines counts the writes that StallLog has blocked.
func (n *Node) HeldLines() int { return int(n.heldLines.Load()) }

func (n *Node) awaitLogReader() {
	n.mu.Lock()
	read := n.logRead
	n.mu.Unlock()
	if read != nil {
		n.heldLines.Add(1)
		select {
		case <-read:
		case <-n.cluster.T.Context().Done():
		}
	}
}
