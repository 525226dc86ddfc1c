import com.sun.jdi.Bootstrap;
import com.sun.jdi.VirtualMachine;
import com.sun.jdi.event.BreakpointEvent;
import com.sun.jdi.request.EventRequest;

/**
 * Stalls a broker after it has published a metadata image with a topic change, and before it applies that image.
 *
 * <p>The argument is the port of the broker's debugger agent. Prints "armed" and then "stalled". The broker goes on when
 * standard input ends.
 */
public class StallImage {
    public static void main(String[] args) throws Exception {
        var connector = Bootstrap.virtualMachineManager().attachingConnectors().stream()
                .filter(each -> each.name().equals("com.sun.jdi.SocketAttach")).findFirst().orElseThrow();
        var arguments = connector.defaultArguments();
        arguments.get("hostname").setValue("127.0.0.1");
        arguments.get("port").setValue(args[0]);
        VirtualMachine broker = connector.attach(arguments);
        var method = broker.classesByName("kafka.server.ReplicaManager").get(0).methodsByName("applyDelta").get(0);
        var breakpoint = broker.eventRequestManager().createBreakpointRequest(method.location());
        breakpoint.setSuspendPolicy(EventRequest.SUSPEND_EVENT_THREAD);
        breakpoint.enable();
        System.out.println("armed");
        while (broker.eventQueue().remove().stream().noneMatch(BreakpointEvent.class::isInstance)) {
            // Other events are of no interest.
        }
        System.out.println("stalled");
        System.in.readAllBytes();
        broker.dispose();
    }
}
