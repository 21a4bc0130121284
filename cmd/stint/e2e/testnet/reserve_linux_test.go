package testnet

import (
	"net"
	"os/exec"
	"sync"
	"testing"
)

// Parallel tests start processes while others reserve their ports.
func TestAReservedPortIsFreeWhileProcessesStart(t *testing.T) {
	var starter sync.WaitGroup
	t.Cleanup(starter.Wait)
	starter.Go(func() {
		for t.Context().Err() == nil {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range 300 {
		l, err := net.Listen("tcp", Addr(t))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
