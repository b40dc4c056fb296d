// The gRPC client and server of the gate grpc-rules. tests/real/grpc_rules/probe.py has the same commands, and describes them.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	xdscredentials "google.golang.org/grpc/credentials/xds"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	service  = "portolan.test.Backend"
	pause    = 20 * time.Millisecond
	deadline = 60 * time.Second
)

func main() {
	if os.Args[1] == "serve" {
		serve(os.Args[2])
		return
	}
	count, err := strconv.Atoi(os.Args[4])
	check(err)
	call(os.Args[2], os.Args[3], count)
}

func call(target, method string, count int) {
	credentials, err := xdscredentials.NewClientCredentials(xdscredentials.ClientOptions{FallbackCreds: insecure.NewCredentials()})
	check(err)
	channel, err := grpc.NewClient(target, grpc.WithTransportCredentials(credentials))
	check(err)
	defer channel.Close()
	for range count {
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		name := &wrapperspb.StringValue{}
		err := channel.Invoke(ctx, "/"+service+"/"+method, &emptypb.Empty{}, name)
		cancel()
		if err == nil {
			fmt.Println("answer", name.Value)
		} else {
			failure := status.Convert(err)
			fmt.Println("error", int(failure.Code()), strings.ReplaceAll(failure.Message(), "\n", " "))
		}
		time.Sleep(pause)
	}
	fmt.Println("end")
	io.Copy(io.Discard, os.Stdin)
}

func serve(address string) {
	credentials, err := xdscredentials.NewServerCredentials(xdscredentials.ServerOptions{FallbackCreds: insecure.NewCredentials()})
	check(err)
	server, err := xds.NewGRPCServer(grpc.Creds(credentials))
	check(err)
	answer := func(context.Context, any) (any, error) { return wrapperspb.String("a"), nil }
	name := func(_ any, ctx context.Context, decode func(any) error, route grpc.UnaryServerInterceptor) (any, error) {
		request := &emptypb.Empty{}
		if err := decode(request); err != nil {
			return nil, err
		}
		if route == nil {
			return answer(ctx, request)
		}
		return route(ctx, request, &grpc.UnaryServerInfo{FullMethod: "/" + service + "/Name"}, answer)
	}
	methods := []grpc.MethodDesc{{MethodName: "Name", Handler: name}}
	server.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: methods}, nil)
	listener, err := net.Listen("tcp", address)
	check(err)
	go func() { log.Fatal(server.Serve(listener)) }()
	io.Copy(io.Discard, os.Stdin)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
