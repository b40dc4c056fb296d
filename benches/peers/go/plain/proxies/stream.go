package main

import (
	"context"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	common "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"

	"portolan-peer/internal/peer"
)

// stream is an ADS stream in either protocol variant.
type stream struct {
	call   grpc.ClientStream
	isSotW bool
	// node is nil after the first request.
	node *core.Node
	// requests are sent by another goroutine, so that flow control cannot stop the proxy from reading.
	requests      chan any
	subscriptions map[string]*subscription
	// missing counts the subscribed names, of all types, that have not been delivered.
	missing int
}

type subscription struct {
	names []string
	// isDelivered has an entry for each of the names.
	isDelivered    map[string]bool
	version, nonce string
}

func openStream(address, id string, isSotW bool) *stream {
	channel := peer.Must(grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)),
		// These are Envoy's window sizes.
		grpc.WithInitialWindowSize(16<<20),
		grpc.WithInitialConnWindowSize(24<<20),
	))
	version := &core.BuildVersion{Version: &common.SemanticVersion{MajorNumber: 1, MinorNumber: 40}}
	node := &core.Node{
		Id: id, Cluster: "group-0", UserAgentName: "envoy",
		UserAgentVersionType: &core.Node_UserAgentBuildVersion{UserAgentBuildVersion: version},
	}
	s := &stream{isSotW: isSotW, node: node, requests: make(chan any, 1000), subscriptions: map[string]*subscription{}}
	client := discovery.NewAggregatedDiscoveryServiceClient(channel)
	if isSotW {
		s.call = peer.Must(client.StreamAggregatedResources(context.Background()))
	} else {
		s.call = peer.Must(client.DeltaAggregatedResources(context.Background()))
	}
	go func() {
		for request := range s.requests {
			peer.Check(s.call.SendMsg(request))
		}
	}()
	return s
}

// subscribeToAll starts a wildcard subscription, unless the type is already subscribed.
func (s *stream) subscribeToAll(typeURL string) {
	if s.subscriptions[typeURL] == nil {
		s.request(typeURL, nil, "")
	}
}

// subscribe sends a request if any of the names is new.
func (s *stream) subscribe(typeURL string, names []string) {
	state := s.subscription(typeURL)
	var added []string
	for _, name := range names {
		if _, isSubscribed := state.isDelivered[name]; !isSubscribed {
			state.isDelivered[name] = false
			added = append(added, name)
		}
	}
	if len(added) > 0 {
		state.names = append(state.names, added...)
		s.missing += len(added)
		s.request(typeURL, added, "")
	}
}

func (s *stream) ack(typeURL string) {
	s.request(typeURL, nil, s.subscription(typeURL).nonce)
}

// request sends the added names and the nonce in delta. In SotW, it always sends the whole state of the subscription.
func (s *stream) request(typeURL string, added []string, nonce string) {
	state := s.subscription(typeURL)
	if s.isSotW {
		s.requests <- &discovery.DiscoveryRequest{
			Node: s.node, TypeUrl: typeURL, ResourceNames: state.names, VersionInfo: state.version, ResponseNonce: state.nonce,
		}
	} else {
		s.requests <- &discovery.DeltaDiscoveryRequest{
			Node: s.node, TypeUrl: typeURL, ResourceNamesSubscribe: added, ResponseNonce: nonce,
		}
	}
	s.node = nil
}

// receive returns the type and the encoded resources of the next response.
func (s *stream) receive() (typeURL string, bodies [][]byte) {
	if s.isSotW {
		var response discovery.DiscoveryResponse
		peer.Check(s.call.RecvMsg(&response))
		for _, entry := range response.Resources {
			bodies = append(bodies, entry.Value)
		}
		s.record(response.TypeUrl, response.VersionInfo, response.Nonce, bodies)
		return response.TypeUrl, bodies
	}
	var response discovery.DeltaDiscoveryResponse
	peer.Check(s.call.RecvMsg(&response))
	for _, entry := range response.Resources {
		if entry.Resource != nil {
			bodies = append(bodies, entry.Resource.Value)
		}
	}
	s.record(response.TypeUrl, response.SystemVersionInfo, response.Nonce, bodies)
	return response.TypeUrl, bodies
}

func (s *stream) record(typeURL, version, nonce string, bodies [][]byte) {
	state := s.subscription(typeURL)
	state.version, state.nonce = version, nonce
	for _, body := range bodies {
		name := resourceName(body)
		if isDelivered, isSubscribed := state.isDelivered[name]; isSubscribed && !isDelivered {
			state.isDelivered[name] = true
			s.missing--
		}
	}
}

func (s *stream) subscription(typeURL string) *subscription {
	if s.subscriptions[typeURL] == nil {
		s.subscriptions[typeURL] = &subscription{isDelivered: map[string]bool{}}
	}
	return s.subscriptions[typeURL]
}

// resourceName relies on both servers encoding the name first, after a one-byte tag.
func resourceName(body []byte) string {
	name, _ := protowire.ConsumeString(body[1:])
	return name
}
