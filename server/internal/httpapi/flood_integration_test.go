//go:build integration

package httpapi

import (
	"testing"
	"time"
)

func TestHealthChecksOfAConnectionAreLimited(t *testing.T) {
	onPorts(t, "grpc", func(f *flooded) {
		c := f.connect("")
		defer c.conn.Close()
		_ = c.call(watchPath)
		for range 25 {
			_, _ = c.open(checkPath), c.open(watchPath)
		}
		if c.ended("8") != 51-16 {
			f.Errorf("want 16 open: %v", c.ends)
		}
		<-time.After(time.Minute)
		if c.ended("1") != 15 || c.ended("14") != 0 {
			f.Errorf("want all ended but the Watch that has sent its request: %v", c.ends)
		}
		for range 5000 { // more bytes than a connection without the token may send at once
			_ = c.call(checkPath)
			<-time.After(10 * time.Millisecond)
		}
		if c.ended("0") != 5000 {
			f.Errorf("checks: %v", c.ends)
		}
	})
}
