package pubsub

import (
	"sync"
	"testing"
)

// The race detector checks the first message, which may or may not be told.
func TestSetTellWhileAScriptPublishes(t *testing.T) {
	var h Hub
	var script sync.WaitGroup
	script.Go(func() { h.Publish([]byte("c"), []byte("early")) })
	last := ""
	h.SetTell(func(m []byte) { last = string(m) })
	script.Wait()
	h.Publish([]byte("c"), []byte("late"))
	if last != "\x01clate" {
		t.Errorf("the other nodes were last told %q", last)
	}
}
