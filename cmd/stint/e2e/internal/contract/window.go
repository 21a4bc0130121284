package contract

import "time"

// DefaultWindow is WINDOW without a mode, and the conversion between a sliding log and a sliding window.
var DefaultWindow = Scenario{"a small window is exact, and keeps its count under another kind", []Step{
	{59 * time.Second, "WINDOW exact 100 1m 100", "[1 100 0 0 60000]"},
	{59 * time.Second, "WINDOW exact 100 1m", "[0 100 0 1000 1000]"},
	{0, "WINDOW steady 1 300", "[1 1 0 0 300000]"},
	{301 * time.Second, "WINDOW steady 1 300", "[1 1 0 0 300000]"},

	{time.Second, "WINDOW across 1000 1m 1000 ID a", "[1 1000 0 0 60000]"},
	{0, "WINDOW across 1001 1m PEEK", "[1 1001 1 0 120000]"},
	{0, "WINDOW across 2000 1m 1000", "[1 2000 0 0 120000]"},
	{0, "WINDOW across 1000 1m", "[0 1000 -1000 60000 60000]"},
	{0, "WINDOW across 2000 1m", "[0 2000 0 60030 120000]"},
	{0, "WINDOW across 1000 1m 1000 ID a", "[1 1000 -1000 0 60000]"},

	{0, "WINDOW upgraded 10 1m 8 SLIDING", "[1 10 2 0 120000]"},
	{90 * time.Second, "WINDOW upgraded 10 1m 2 SLIDING", "[1 10 4 0 90000]"},
	{0, "WINDOW upgraded 10 1m", "[1 10 3 0 60000]"},
	{0, "WINDOW upgraded 10 1m 4", "[0 10 3 30000 60000]"},
	{30 * time.Second, "WINDOW upgraded 10 1m 4", "[1 10 3 0 60000]"},
	{0, "WINDOW upgraded 10 1m SLIDING ID b", "[1 10 2 0 120000]"},

	// A receipt stays refundable across a conversion in either direction.
	{0, "WINDOW grown 1000 1h 800 ID c", "[1 1000 200 0 3600000]"},
	{2 * time.Second, "WINDOW grown 2000 1h", "[1 2000 1199 0 6658000]"},
	{0, "SETTLE grown c 10", "1"},
	{0, "WINDOW grown 2000 1h 800 ID d", "[1 2000 1189 0 6658000]"},
	{5 * time.Second, "WINDOW grown 1000 1h", "[1 1000 188 0 3600000]"},
	{time.Second, "WINDOW grown 1000 1h", "[1 1000 187 0 3600000]"},
	{0, "SETTLE grown d 10", "1"},
	{0, "WINDOW grown 1000 1h", "[1 1000 976 0 3600000]"},
}}
