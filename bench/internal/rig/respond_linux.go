package rig

import (
	"bytes"
	"context"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

const (
	allowed     = "*5\r\n:1\r\n:1000000\r\n:999999\r\n:0\r\n:3600000\r\n"
	infoRequest = "*2\r\n$4\r\nINFO\r\n$3\r\nALL\r\n"
	// redis-benchmark sends CONFIG GET before its load, so that command is not counted. Any reply to it is
	// acceptable.
	configRequest = "*3\r\n$6\r\nCONFIG\r\n"
)

func runResponder(ctx context.Context, l *net.TCPListener) error {
	p, err := newPoller()
	if err != nil {
		return err
	}
	defer p.close()
	replies := 0
	var pendingFlush []*socket
	err = p.listen(l, func(fd int) error {
		s := &socket{fd: fd}
		return p.serve(s, func(data []byte) {
			switch {
			case data == nil:
				p.closeSocket(s)
				return
			case string(data) == infoRequest:
				s.unsent = appendInfo(s.unsent, replies)
			default:
				n := bytes.Count(data, []byte("*"))
				for range n {
					s.unsent = append(s.unsent, allowed...)
				}
				if !bytes.HasPrefix(data, []byte(configRequest)) {
					replies += n
				}
			}
			pendingFlush = append(pendingFlush, s)
		})
	})
	if err != nil {
		return err
	}
	// Writing after all reads, as Redis and stint do, wakes the client less often.
	return p.run(ctx, func() error {
		for _, s := range pendingFlush {
			s.flush()
		}
		pendingFlush = pendingFlush[:0]
		return nil
	})
}

// appendInfo appends a reply to INFO, with the names that stint uses.
func appendInfo(b []byte, replies int) []byte {
	var used unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &used) // fails only for invalid arguments
	text := fmt.Sprintf("used_cpu_user:%f\r\nused_cpu_sys:%f\r\ndecisions_allowed:%d\r\n", float64(used.Utime.Nano())/1e9, float64(used.Stime.Nano())/1e9, replies)
	return fmt.Appendf(b, "$%d\r\n%s\r\n", len(text), text)
}
