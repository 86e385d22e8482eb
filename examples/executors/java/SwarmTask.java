import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/**
 * Own executors for swarm in Java. What a method prints is shown as the output of its task;
 * docs/guide/external-executors.md defines the protocol.
 */
public final class SwarmTask {
    private static final int HELLO = 1, RESULT = 2, FAILED = 3, PROGRESS = 4, CALL = 16;

    /** A method: takes a call, returns its outputs (byte[], Path or String). What it throws fails the task. */
    public interface Method {
        Object[] run(SwarmTask call) throws Exception;
    }

    private final List<byte[]> fields;
    private final OutputStream toSwarm;

    private SwarmTask(List<byte[]> fields, OutputStream toSwarm) {
        this.fields = fields;
        this.toSwarm = toSwarm;
    }

    /** The folder of this call, empty at first: files that are outputs belong there. */
    public Path folder() {
        return Path.of(text(fields.get(2)));
    }

    public int argumentCount() {
        return fields.size() - 3;
    }

    /** The bytes of an argument. */
    public byte[] argument(int number) throws IOException {
        byte[] field = fields.get(number + 3);
        byte[] rest = java.util.Arrays.copyOfRange(field, 1, field.length);
        return field[0] == 'p' ? Files.readAllBytes(Path.of(text(rest))) : rest;
    }

    /** Tells how far the call is: a fraction from 0 to 1, and a few words. */
    public void progress(double fraction, String words) throws IOException {
        send(toSwarm, PROGRESS, List.of(bytes(Double.toString(fraction)), bytes(words)));
    }

    /** Answers calls until swarm has no more. */
    public static void serve(Map<String, Method> methods) throws IOException {
        String read = System.getenv("SWARM_TASK_READ"), write = System.getenv("SWARM_TASK_WRITE");
        if (read == null || write == null) {
            System.err.println("this program is an executor for swarm: name it in swarm.toml (docs/guide/external-executors.md)");
            System.exit(2);
        }
        try (DataInputStream fromSwarm = new DataInputStream(new FileInputStream("/dev/fd/" + read));
                OutputStream toSwarm = new FileOutputStream("/dev/fd/" + write)) {
            send(toSwarm, HELLO, List.of(bytes("1")));
            byte[] head = new byte[4];
            while (fromSwarm.readNBytes(head, 0, 4) == 4) {
                byte[] frame = fromSwarm.readNBytes(number(head, 0));
                if (frame.length > 0 && frame[0] == CALL) {
                    answer(new SwarmTask(fieldsOf(frame), toSwarm), methods);
                }
            }
        }
    }

    private static void answer(SwarmTask call, Map<String, Method> methods) throws IOException {
        int kind = RESULT;
        List<byte[]> answer = new ArrayList<>();
        try {
            Method method = methods.get(text(call.fields.get(0)));
            if (method == null) {
                throw new IllegalArgumentException("there is no such method");
            }
            for (Object output : method.run(call)) {
                boolean isPath = output instanceof Path;
                byte[] data = output instanceof byte[] ? (byte[]) output : bytes(output.toString());
                byte[] field = new byte[data.length + 1];
                field[0] = (byte) (isPath ? 'p' : 'd');
                System.arraycopy(data, 0, field, 1, data.length);
                answer.add(field);
            }
        } catch (Exception | StackOverflowError error) {
            kind = FAILED;
            java.io.StringWriter trace = new java.io.StringWriter();
            error.printStackTrace(new java.io.PrintWriter(trace));
            answer = List.of(bytes(String.valueOf(error.getMessage())), bytes(trace.toString()));
        }
        System.out.flush();
        System.err.flush();
        send(call.toSwarm, kind, answer);
    }

    private static List<byte[]> fieldsOf(byte[] frame) {
        List<byte[]> fields = new ArrayList<>();
        for (int at = 1; at < frame.length; ) {
            int end = at + 4 + number(frame, at);
            fields.add(java.util.Arrays.copyOfRange(frame, at + 4, end));
            at = end;
        }
        return fields;
    }

    private static void send(OutputStream toSwarm, int kind, List<byte[]> fields) throws IOException {
        ByteArrayOutputStream frame = new ByteArrayOutputStream();
        int size = 1;
        for (byte[] field : fields) {
            size += 4 + field.length;
        }
        writeNumber(frame, size);
        frame.write(kind);
        for (byte[] field : fields) {
            writeNumber(frame, field.length);
            frame.write(field);
        }
        toSwarm.write(frame.toByteArray());
        toSwarm.flush();
    }

    private static int number(byte[] data, int at) {
        return (data[at] & 255) | (data[at + 1] & 255) << 8 | (data[at + 2] & 255) << 16 | (data[at + 3] & 255) << 24;
    }

    private static void writeNumber(ByteArrayOutputStream target, int number) {
        for (int i = 0; i < 4; i++) {
            target.write(number >> (8 * i));
        }
    }

    private static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static String text(byte[] data) {
        return new String(data, StandardCharsets.UTF_8);
    }
}
