/* For LD_PRELOAD: a call that has to reach a network volume takes DELAY_US longer. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    usleep(DELAY_US);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    usleep(DELAY_US);
    return syscall(SYS_fdatasync, file);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    int is_whole_blocks = count % 512 == 0;
    if (is_whole_blocks && (fcntl(file, F_GETFL) & O_DIRECT))
        usleep(DELAY_US);
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}
