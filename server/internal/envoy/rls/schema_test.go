package rls

import (
	"flag"
	"os"
	"slices"
	"testing"

	rlspb "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

var update = flag.Bool("update", false, "write rls.binpb")

// TestSchema compares rls.binpb with Envoy's own descriptors.
func TestSchema(t *testing.T) {
	root := rlspb.File_envoy_service_ratelimit_v3_rls_proto
	used := map[protoreflect.FullName]bool{}
	var files []protoreflect.FileDescriptor
	imports := map[string][]string{}
	var use func(by protoreflect.FileDescriptor, d protoreflect.Descriptor)
	use = func(by protoreflect.FileDescriptor, d protoreflect.Descriptor) {
		file := d.ParentFile()
		if file != by && !slices.Contains(imports[by.Path()], file.Path()) {
			imports[by.Path()] = append(imports[by.Path()], file.Path())
		}
		if !slices.Contains(files, file) {
			files = append(files, file)
		}
		if used[d.FullName()] {
			return
		}
		used[d.FullName()] = true
		if outer, ok := d.Parent().(protoreflect.MessageDescriptor); ok {
			use(file, outer)
		}
		m, ok := d.(protoreflect.MessageDescriptor)
		for i := 0; ok && i < m.Fields().Len(); i++ {
			if f := m.Fields().Get(i); f.Message() != nil {
				use(file, f.Message())
			} else if f.Enum() != nil {
				use(file, f.Enum())
			}
		}
	}
	call := root.Services().Get(0).Methods().ByName(methodName)
	use(root, call.Input())
	use(root, call.Output())

	// prune drops what is unused, and the options, whose extensions are in files of their own.
	var prune func(in protoreflect.FullName, messages *[]*descriptorpb.DescriptorProto, enums *[]*descriptorpb.EnumDescriptorProto)
	prune = func(in protoreflect.FullName, messages *[]*descriptorpb.DescriptorProto, enums *[]*descriptorpb.EnumDescriptorProto) {
		named := func(name string) protoreflect.FullName { return in.Append(protoreflect.Name(name)) }
		*enums = slices.DeleteFunc(*enums, func(e *descriptorpb.EnumDescriptorProto) bool { return !used[named(e.GetName())] })
		*messages = slices.DeleteFunc(*messages, func(m *descriptorpb.DescriptorProto) bool { return !used[named(m.GetName())] })
		for _, m := range *messages {
			if !m.GetOptions().GetMapEntry() {
				m.Options = nil
			}
			for _, f := range m.Field {
				f.Options = nil
			}
			prune(named(m.GetName()), &m.NestedType, &m.EnumType)
		}
	}
	var want, got descriptorpb.FileDescriptorSet
	for _, file := range files {
		f := protodesc.ToFileDescriptorProto(file)
		f.Options, f.Dependency = nil, imports[file.Path()]
		prune(file.Package(), &f.MessageType, &f.EnumType)
		want.File = append(want.File, f)
	}
	if *update {
		descriptorSet, _ = proto.MarshalOptions{Deterministic: true}.Marshal(&want)
		if err := os.WriteFile("rls.binpb", descriptorSet, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := proto.Unmarshal(descriptorSet, &got); err != nil || !proto.Equal(&got, &want) {
		t.Fatalf("rls.binpb is not what go-control-plane has: run this test with -update (%v)", err)
	}
	if got := method().Input().FullName(); got != call.Input().FullName() {
		t.Errorf("the request is a %s", got)
	}
}
