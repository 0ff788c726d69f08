package headroom;

import java.lang.instrument.ClassFileTransformer;
import java.security.ProtectionDomain;
import org.apache.xbean.asm9.ClassReader;
import org.apache.xbean.asm9.ClassVisitor;
import org.apache.xbean.asm9.ClassWriter;
import org.apache.xbean.asm9.MethodVisitor;
import org.apache.xbean.asm9.Opcodes;

/**
 * Has Hadoop's {@code FileOutputCommitter.setupTask} call {@link SharedOutput#check}. Each format and API has its own
 * setting for a committer, and users set those too, but all their committers come through this method.
 */
final class CommitterHook implements ClassFileTransformer {
    private static final String COMMITTER = "org/apache/hadoop/mapreduce/lib/output/FileOutputCommitter";

    @Override
    public byte[] transform(ClassLoader loader, String name, Class<?> old, ProtectionDomain domain, byte[] bytes) {
        // Another loader may not see the plug-in.
        if (!COMMITTER.equals(name) || loader != CommitterHook.class.getClassLoader()) {
            return null;
        }
        ClassReader reader = new ClassReader(bytes);
        ClassWriter writer = new ClassWriter(reader, ClassWriter.COMPUTE_MAXS);
        reader.accept(new ClassVisitor(Opcodes.ASM9, writer) {
            @Override
            public MethodVisitor visitMethod(int access, String method, String type, String generic, String[] thrown) {
                MethodVisitor body = super.visitMethod(access, method, type, generic, thrown);
                return method.equals("setupTask") ? withCheck(body) : body;
            }
        }, 0);
        return writer.toByteArray();
    }

    private static MethodVisitor withCheck(MethodVisitor body) {
        return new MethodVisitor(Opcodes.ASM9, body) {
            @Override
            public void visitCode() {
                super.visitCode();
                visitVarInsn(Opcodes.ALOAD, 0);
                visitMethodInsn(Opcodes.INVOKESTATIC, "headroom/SharedOutput", "check", "(L" + COMMITTER + ";)V", false);
            }
        };
    }
}
