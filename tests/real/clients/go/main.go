// A gRPC client that calls without a pause until its standard input ends. See ../README.md.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	_ "google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	threads  = 4
	pause    = 4 * time.Millisecond
	deadline = 5 * time.Second
)

func main() {
	if os.Args[1] == "--serve" {
		serve(os.Args[2])
		return
	}
	channel, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	defer channel.Close()
	var ended atomic.Bool
	var calls atomic.Int64
	var running sync.WaitGroup
	for range threads {
		running.Go(func() {
			last := ""
			for !ended.Load() {
				result := call(channel)
				calls.Add(1)
				if result != last {
					fmt.Printf("%.6f %s\n", float64(time.Now().UnixMicro())/1e6, result)
					last = result
				}
				time.Sleep(pause)
			}
		})
	}
	io.Copy(io.Discard, os.Stdin)
	ended.Store(true)
	running.Wait()
	fmt.Println("end", calls.Load(), "calls")
}

func call(channel *grpc.ClientConn) string {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	name := &wrapperspb.StringValue{}
	if err := channel.Invoke(ctx, "/portolan.test.Backend/Name", &emptypb.Empty{}, name); err != nil {
		failure := status.Convert(err)
		text := strings.ReplaceAll(failure.Message(), "\n", " ")
		return fmt.Sprintf("error %v %s", failure.Code(), text)
	}
	return "answer " + name.Value
}
