//go:build slow && unix && !race

package redis

import (
	"testing"
	"time"
)

func TestSameAsRedisAtFullSize(t *testing.T) { sameAsRedis(t, 30*time.Second) }
