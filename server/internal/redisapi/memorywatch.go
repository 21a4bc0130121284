package redisapi

import (
	"log/slog"
	"time"
)

const (
	// Memory counts as full within fullMargin bytes of the limit, because a new key may need a whole page.
	fullMargin = 32 << 10
	// memoryLogEvery is the minimum time between two warnings.
	memoryLogEvery = time.Minute
)

// memoryWatch logs when memory fills, and when a tenth of it is free again.
type memoryWatch struct {
	full   bool
	warned time.Time
}

func (w *memoryWatch) logIfFullOrRecovered(log *slog.Logger, now time.Time, used, limit int64) {
	switch {
	case !w.full && limit > 0 && used > limit-min(fullMargin, limit/20) && now.Sub(w.warned) >= memoryLogEvery:
		w.full, w.warned = true, now
		log.Warn("memory is full: limits on new keys cannot be enforced; raise --max-memory, or CONFIG SET maxmemory",
			"used_memory", used, "max_memory", limit)
	case w.full && (limit == 0 || used <= limit-limit/10):
		w.full = false
		log.Info("memory has room for new keys again", "used_memory", used, "max_memory", limit)
	}
}
