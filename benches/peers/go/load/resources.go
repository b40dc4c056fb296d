package main

import (
	"fmt"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func name(i int) string {
	return fmt.Sprintf("outbound|8080||service-%06d.production.svc.cluster.local", i)
}

func u32(v uint32) *wrapperspb.UInt32Value { return wrapperspb.UInt32(v) }
func seconds(v int) *durationpb.Duration   { return &durationpb.Duration{Seconds: int64(v)} }

func makeCluster(i, revision int) types.Resource {
	return &cluster.Cluster{
		Name:                 name(i),
		AltStatName:          fmt.Sprintf("service-%06d_production", i),
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig: &cluster.Cluster_EdsClusterConfig{EdsConfig: &core.ConfigSource{
			ResourceApiVersion:    core.ApiVersion_V3,
			ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}},
		}},
		ConnectTimeout: seconds(5 + revision),
		HealthChecks: []*core.HealthCheck{{
			Timeout: seconds(1), Interval: seconds(5), UnhealthyThreshold: u32(3), HealthyThreshold: u32(2),
			HealthChecker: &core.HealthCheck_HttpHealthCheck_{HttpHealthCheck: &core.HealthCheck_HttpHealthCheck{
				Host: fmt.Sprintf("service-%06d.production.svc.cluster.local", i), Path: "/healthz/ready",
			}},
		}},
		CircuitBreakers: &cluster.CircuitBreakers{Thresholds: []*cluster.CircuitBreakers_Thresholds{{
			MaxConnections: u32(1024), MaxPendingRequests: u32(1024), MaxRequests: u32(4096), MaxRetries: u32(3),
		}}},
		OutlierDetection: &cluster.OutlierDetection{
			Consecutive_5Xx: u32(5), Interval: seconds(10), BaseEjectionTime: seconds(30), MaxEjectionPercent: u32(50),
		},
	}
}

func makeAssignment(i, revision int) types.Resource {
	zone := &endpoint.LocalityLbEndpoints{Locality: &core.Locality{Zone: "eu-central-1a"}, LoadBalancingWeight: u32(5)}
	for host := 1; host <= 5; host++ {
		address := &core.Address{Address: &core.Address_SocketAddress{SocketAddress: &core.SocketAddress{
			Address:       fmt.Sprintf("127.%d.%d.%d", i/250, i%250, host),
			PortSpecifier: &core.SocketAddress_PortValue{PortValue: uint32(8080 + revision)},
		}}}
		zone.LbEndpoints = append(zone.LbEndpoints, &endpoint.LbEndpoint{
			HostIdentifier:      &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: address}},
			LoadBalancingWeight: u32(1),
		})
	}
	return &endpoint.ClusterLoadAssignment{ClusterName: name(i), Endpoints: []*endpoint.LocalityLbEndpoints{zone}}
}
