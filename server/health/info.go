package health

import (
	"strconv"
	"strings"
	"time"
)

// Info holds the fields of an INFO reply, keyed by name.
type Info map[string]string

// Parse parses the text of an INFO reply.
func Parse(text string) Info {
	fields := Info{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), ":"); ok && !strings.HasPrefix(name, "#") {
			fields[name] = value
		}
	}
	return fields
}

// Number returns a field, or 0 if it is missing or not a number.
func (i Info) Number(name string) int64 {
	n, _ := strconv.ParseInt(i[name], 10, 64)
	return n
}

// Span returns a numeric field as a duration, given the field's unit.
func (i Info) Span(name string, unit time.Duration) time.Duration {
	return time.Duration(i.Number(name)) * unit
}

// Now is the server's clock.
func (i Info) Now() time.Time { return time.UnixMicro(i.Number("server_time_usec")) }

// Unsaved returns the time since the state was last completely saved to disk.
func (i Info) Unsaved() time.Duration {
	return max(0, i.Now().Sub(time.Unix(i.Number("rdb_last_save_time"), 0))).Truncate(time.Second)
}
