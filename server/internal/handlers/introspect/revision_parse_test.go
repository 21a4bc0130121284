package introspect

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/revision"
)

func TestParseChange(t *testing.T) {
	args := bytes.Fields([]byte("if 0 File Rules r.yaml a more MORE MORE b remove policies confirm AUTHOR DRYRUN"))
	got, err := parseChange(false, args)
	clear(args[5]) // as the connection reuses its buffer
	want := control.Change{
		Files:  map[revision.Kind][]revision.File{revision.Rules: {{Name: "r.yaml", Text: []byte("aMOREb")}}},
		Remove: []revision.Kind{revision.Policies}, If: new(uint64), Confirmed: true, Author: "DRYRUN",
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	for line, want := range map[string]string{
		"APPLY FILE rules text":         "FILE has 2 values",
		"APPLY FILE rules r a MORE":     "unknown option",
		"APPLY FILE users u a":          "unknown kind",
		"APPLY IF 1 IF 2":               "given twice",
		"APPLY 3":                       "unknown option",
		"ROLLBACK 0":                    "there is no revision",
		"ROLLBACK -1":                   "there is no revision",
		"ROLLBACK CONFIRM 3":            "a revision first",
		"ROLLBACK 3 REMOVE policies":    "unknown option",
		"ROLLBACK 99999999999999999999": "there is no revision",
	} {
		if _, err := parseChange(line[0] == 'R', bytes.Fields([]byte(line))[1:]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

func FuzzParseChange(f *testing.F) {
	f.Add(false, []byte("IF 1 FILE rules r a MORE b REMOVE policies"))
	f.Add(true, []byte("3 DRYRUN AUTHOR a"))
	f.Fuzz(func(t *testing.T, rollback bool, line []byte) {
		q, err := parseChange(rollback, bytes.Split(line, []byte(" ")))
		if err == nil && ((rollback && len(q.Files)+len(q.Remove) > 0) || (!rollback && q.To > 0)) {
			t.Errorf("%+v", q)
		}
	})
}
