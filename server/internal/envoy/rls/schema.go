package rls

import (
	_ "embed"
	"sync"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	oldreflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// descriptorSet is the FileDescriptorSet of the service, cut down to the messages that it uses. Envoy's generated
// code would add megabytes, and tie embedding applications to our version of that code. `go test -run TestSchema
// -update` regenerates the file.
//
//go:embed rls.binpb
var descriptorSet []byte

// schema returns the descriptors of all services on the gRPC port. It excludes the embedding application's
// services.
var schema = sync.OnceValue(func() *protoregistry.Files {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(descriptorSet, &set); err != nil {
		panic(err) // unreachable: TestSchema validates the embedded file
	}
	for _, f := range []protoreflect.FileDescriptor{
		healthpb.File_grpc_health_v1_health_proto,
		reflectionpb.File_grpc_reflection_v1_reflection_proto,
		oldreflectionpb.File_grpc_reflection_v1alpha_reflection_proto,
	} {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(f))
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		panic(err)
	}
	return files
})

// method returns the protobuf descriptor of the ShouldRateLimit RPC.
var method = sync.OnceValue(func() protoreflect.MethodDescriptor {
	d, _ := schema().FindDescriptorByName(serviceName + "." + methodName)
	return d.(protoreflect.MethodDescriptor)
})
