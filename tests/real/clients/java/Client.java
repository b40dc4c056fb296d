import com.google.protobuf.Empty;
import com.google.protobuf.StringValue;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.InsecureServerCredentials;
import io.grpc.MethodDescriptor;
import io.grpc.ServerServiceDefinition;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.ServerCalls;
import io.grpc.xds.XdsServerBuilder;
import java.io.IOException;
import java.util.Locale;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

/** A gRPC client that calls without a pause until its standard input ends. See ../README.md. */
public final class Client {
  private static final int PAUSE_MS = 4;
  /** The first call includes the time in which the JVM loads the classes of xDS. */
  private static final int DEADLINE_S = 60;

  private static final MethodDescriptor<Empty, StringValue> METHOD =
      MethodDescriptor.newBuilder(
              ProtoUtils.marshaller(Empty.getDefaultInstance()),
              ProtoUtils.marshaller(StringValue.getDefaultInstance()))
          .setType(MethodDescriptor.MethodType.UNARY)
          .setFullMethodName("portolan.test.Backend/Name")
          .build();

  public static void main(String[] args) throws Exception {
    var input = new FutureTask<>(System.in::readAllBytes);
    new Thread(input).start();
    if (args[0].equals("--serve")) {
      serve(args[1]);
      input.get();
      System.exit(0);
    }
    var channel = Grpc.newChannelBuilder(args[0], InsecureChannelCredentials.create()).build();
    int calls = 0;
    for (String last = ""; !input.isDone(); calls++) {
      String result = call(channel).replace('\n', ' ');
      if (!result.equals(last)) {
        System.out.printf(Locale.ROOT, "%.3f %s%n", System.currentTimeMillis() / 1e3, result);
      }
      last = result;
      Thread.sleep(PAUSE_MS);
    }
    IO.println("end " + calls + " calls");
  }

  private static String call(Channel channel) {
    var options = CallOptions.DEFAULT.withDeadlineAfter(DEADLINE_S, TimeUnit.SECONDS);
    try {
      return "answer " + ClientCalls.blockingUnaryCall(channel, METHOD, options, Empty.getDefaultInstance()).getValue();
    } catch (StatusRuntimeException error) {
      return "error " + error.getMessage();
    }
  }

  /** grpc-java listens on all addresses, so only the port is used. */
  private static void serve(String address) throws IOException {
    ServerCalls.UnaryMethod<Empty, StringValue> name =
        (_, response) -> {
          response.onNext(StringValue.of(address));
          response.onCompleted();
        };
    var service =
        ServerServiceDefinition.builder(METHOD.getServiceName()).addMethod(METHOD, ServerCalls.asyncUnaryCall(name));
    int port = Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
    XdsServerBuilder.forPort(port, InsecureServerCredentials.create()).addService(service.build()).build().start();
  }
}
