package respclient

import (
	"bufio"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// The server echoes a command after a second, and reads no further until its reply has been read.
func TestAPipelineIsBoundedBySilenceAndSize(t *testing.T) {
	const commands = 5
	word := strings.Repeat("x", 10_000)
	for _, x := range []struct {
		idle        time.Duration
		maxReceived int
		want        error
	}{
		{idle: 2 * time.Second},
		{idle: time.Second / 2, want: os.ErrDeadlineExceeded},
		{maxReceived: 2 * len(word), want: ErrOversized},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			done := make(chan struct{})
			go func() {
				defer close(done)
				for r := bufio.NewReader(server); ; {
					command, err := resp.Read(r)
					if err != nil {
						return
					}
					time.Sleep(time.Second)
					var w resp.Writer
					w.BulkString(command.Items[1].Text)
					_, _ = server.Write(w.B)
				}
			}()
			c := New(client)
			c.IdleTimeout, c.MaxReceived = x.idle, x.maxReceived
			for range commands {
				c.Queue("ECHO", word)
			}
			replies, err := c.Flush(nil, func(_ resp.Reply, err error) error {
				if err != nil {
					_ = client.Close()
				}
				return err
			})
			complete := len(replies) == commands && replies[commands-1].Text == word
			if !errors.Is(err, x.want) || complete != (x.want == nil) {
				t.Errorf("%+v: %d replies, %v", x, len(replies), err)
			}
			_ = client.Close()
			<-done
		})
	}
}
