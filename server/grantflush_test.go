package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/store"
)

// heldDisk holds each wait for a flush until release is closed.
type heldDisk struct{ waiting, release chan struct{} }

func (heldDisk) Save() error            { return nil }
func (heldDisk) BackgroundSave() error  { return nil }
func (heldDisk) Info() store.SaveStatus { return store.SaveStatus{} }
func (heldDisk) NoteGrant()             {}

func (d heldDisk) SaveGrants() error {
	d.waiting <- struct{}{}
	<-d.release
	return nil
}

func TestGrantsWaitTogetherAndHoldUpNobodyElse(t *testing.T) {
	const connections, depth = 4, 10
	disk := heldDisk{waiting: make(chan struct{}, 2*connections*depth), release: make(chan struct{})}
	s := start(t, func(c *Config) {
		c.Persist = disk
		c.EventLoops = 1
	})
	other := dial(t, s.Addrs()[0])
	other.do(1, "POLICY SET credits calendar-window 0 lifetime")
	var payers []*client
	for i := range connections {
		var pipeline []string
		for j := range depth {
			pipeline = append(pipeline, fmt.Sprintf("GRANT credits acme 1 ID order-%d-%d", i, j))
		}
		payer := dial(t, s.Addrs()[0])
		payer.do(0, strings.Join(pipeline, "\r\n"))
		payers = append(payers, payer)
		<-disk.waiting
	}
	if got := other.do(4, "MULTI\r\nGRANT credits acme 1 ID queued\r\nEXEC"); got != "+OK +QUEUED *1 :1" {
		t.Errorf("a transaction: %s", got)
	}
	if got := other.do(3, "LIMIT credits acme"); got != "*6 :1 :41" {
		t.Errorf("a check of the same key: %s", got)
	}
	close(disk.release)
	for _, payer := range payers {
		if got := payer.do(depth+1, "PING"); got != strings.Repeat(":1 ", depth)+"+PONG" {
			t.Errorf("a pipeline of grants: %s", got)
		}
	}
	if n := len(disk.waiting); n > 0 {
		t.Errorf("the pipelines have waited %d more times than once each", n)
	}
}
