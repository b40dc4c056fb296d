package main

import (
	"context"
	"io"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// serve runs an xDS-enabled server until the standard input ends.
func serve(address string) {
	server, err := xds.NewGRPCServer()
	if err != nil {
		log.Fatal(err)
	}
	answer := func(context.Context, any) (any, error) { return wrapperspb.String(address), nil }
	name := func(_ any, ctx context.Context, decode func(any) error, route grpc.UnaryServerInterceptor) (any, error) {
		request := &emptypb.Empty{}
		if err := decode(request); err != nil {
			return nil, err
		}
		if route == nil {
			return answer(ctx, request)
		}
		return route(ctx, request, &grpc.UnaryServerInfo{FullMethod: "/portolan.test.Backend/Name"}, answer)
	}
	methods := []grpc.MethodDesc{{MethodName: "Name", Handler: name}}
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "portolan.test.Backend", Methods: methods}, nil)
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(server.Serve(listener)) }()
	io.Copy(io.Discard, os.Stdin)
}
