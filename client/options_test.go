package client

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestOptions(t *testing.T) {
	addrs := []string{"127.0.0.1:1"}
	for want, o := range map[string]Options{
		"no server is configured": {},
		"cannot be combined":      {Addrs: addrs, Redis: redis.NewClient(&redis.Options{ContextTimeoutEnabled: true})},
		"ContextTimeoutEnabled":   {Redis: redis.NewClient(&redis.Options{})},
		"must not be negative":    {Addrs: addrs, Timeout: -1},
		"want Policy, Error":      {Addrs: addrs, Mode: Error + 1},
		"invalid rate '5/x'":      {Addrs: addrs, Mode: Local, Policies: map[string]string{"p": "token-bucket 20 5/x"}},
	} {
		if c, err := New(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v gives %v, %v, want %s", o, c, err, want)
		}
		if o.Redis != nil {
			_ = o.Redis.Close()
		}
	}
}
