package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAResetIsNotResentAfterALostReply(t *testing.T) {
	bubble(t, Options{Addrs: []string{"a:1", "b:1"}, Retry: time.Second}, always(hangUp{}), func(t *testing.T, f *fake, c *Client) {
		_, err := c.Reset(t.Context(), "api", "k")
		if !errors.Is(err, ErrUnavailable) || !strings.Contains(fmt.Sprint(err), "may have been reset") {
			t.Errorf("Reset: %v", err)
		}
		wantCommands(t, f, "RESETLIMIT api k")
	})
}
