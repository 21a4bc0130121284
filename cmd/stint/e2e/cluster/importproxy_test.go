//go:build unix

package cluster

import (
	"bufio"
	"io"
	"net"
	"sync"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/resp"
)

// intercept returns the reply to a command in RESP, "" to pass it to the source, or hangUp.
type intercept func(command []string) string

const hangUp = "hang up"

// throughProxy makes the import reach the source through a proxy, as that of a managed service.
func (m *migration) throughProxy(f intercept) {
	addr := m.b.Addr()
	l, err := m.b.Network().Host("proxy").Listen(m.b.T.Context(), "tcp", addr)
	if err != nil {
		m.b.T.Fatal(err)
	}
	var running sync.WaitGroup
	m.b.T.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { m.relayCommands(client, f) })
		}
	})
	m.url = "redis://" + addr
}

func (m *migration) relayCommands(client net.Conn, f intercept) {
	defer client.Close()
	source, err := m.b.Dialer(harness.Operator)(m.b.T.Context(), "tcp", m.source.Addr())
	if err != nil {
		m.b.T.Error(err)
		return
	}
	defer source.Close()
	commands, replies := bufio.NewReader(client), bufio.NewReader(io.TeeReader(source, client))
	for {
		command, err := resp.Read(commands)
		if err != nil {
			return
		}
		var words []string
		var out resp.Writer
		out.Array(len(command.Items))
		for _, word := range command.Items {
			words = append(words, word.Text)
			out.BulkString(word.Text)
		}
		switch reply := f(words); reply {
		case hangUp:
			return
		case "":
			_, _ = source.Write(out.B) // the read fails too
			_, err = resp.Read(replies)
		default:
			_, err = io.WriteString(client, reply)
		}
		if err != nil {
			return
		}
	}
}
