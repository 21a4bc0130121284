package codec

import "testing"

func TestSpacesCoverEveryDatabaseOnce(t *testing.T) {
	next := 0
	for _, s := range spaces {
		if int(s.Base) != next || (s.Size != 1 && s.Size != Databases) {
			t.Fatalf("the space after database %d is %+v", next-1, s)
		}
		next += int(s.Size)
	}
	if next != TotalDatabases {
		t.Fatalf("databases %d to %d have no row in spaces", next, TotalDatabases-1)
	}
}

// The numbers are stored in files, and a level that is too low stops the nodes of an older release.
func TestDatabasesKeepTheirNumbersAndLevels(t *testing.T) {
	db := 0
	for _, want := range []struct{ last, level int }{{16, 0}, {64, 10}, {80, 11}, {82, 12}, {98, 14}, {114, 17}} {
		for ; db <= want.last; db++ {
			var w Written
			w.Count(uint8(db))
			if w.Level != want.level {
				t.Errorf("database %d needs level %d, want %d", db, w.Level, want.level)
			}
		}
	}
	if db != TotalDatabases {
		t.Errorf("the levels of databases %d to %d are not listed here", db, TotalDatabases-1)
	}
}
