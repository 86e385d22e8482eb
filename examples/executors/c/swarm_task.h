/* swarm_task.h: own executors for swarm in C99 (or C++). One header, nothing to link.

       static void shout(swarm_call *call)
       {
           size_t size;
           const char *text = swarm_argument(call, 0, &size);
           ...
           swarm_output(call, result, result_size);
       }

       int main(void)
       {
           static const swarm_method methods[] = {{"shout", shout}, {NULL, NULL}};
           return swarm_serve(methods);
       }

   What a method prints is shown as the output of its task. docs/guide/external-executors.md defines the protocol. */

#ifndef SWARM_TASK_H
#define SWARM_TASK_H

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SWARM_HELLO = 1, SWARM_RESULT = 2, SWARM_FAILED = 3, SWARM_PROGRESS = 4, SWARM_CALL = 16 };

typedef struct {
    char *data;
    size_t size, room;
} swarm_bytes;

typedef struct {
    char **fields;    /* method, number of outputs, folder, arguments; each ends with a zero byte */
    size_t *sizes;
    size_t count;
    char **loaded;    /* arguments read from files */
    swarm_bytes answer;
    int has_failed;
    FILE *to_swarm;
} swarm_call;

typedef struct {
    const char *name;
    void (*run)(swarm_call *call);
} swarm_method;

static void *swarm_memory(void *old, size_t size)
{
    void *memory = realloc(old, size ? size : 1);
    if (!memory) {
        fputs("swarm_task.h: out of memory\n", stderr);
        exit(70);
    }
    return memory;
}

static void swarm_number(unsigned char *four, size_t number)
{
    for (int i = 0; i < 4; i++)
        four[i] = (unsigned char)(number >> (8 * i));
}

static size_t swarm_number_at(const unsigned char *four)
{
    return four[0] | (size_t)four[1] << 8 | (size_t)four[2] << 16 | (size_t)four[3] << 24;
}

static void swarm_add(swarm_bytes *bytes, const void *data, size_t size)
{
    if (bytes->room - bytes->size < size) {
        bytes->room = 2 * (bytes->size + size);
        bytes->data = (char *)swarm_memory(bytes->data, bytes->room);
    }
    if (size)
        memcpy(bytes->data + bytes->size, data, size);
    bytes->size += size;
}

/* Add a field; `mark` is 'd' for data, 'p' for a path, 0 for neither. */
static void swarm_add_field(swarm_bytes *bytes, char mark, const void *data, size_t size)
{
    unsigned char four[4];
    swarm_number(four, size + (mark != 0));
    swarm_add(bytes, four, 4);
    if (mark)
        swarm_add(bytes, &mark, 1);
    swarm_add(bytes, data, size);
}

static void swarm_send(FILE *to_swarm, int kind, const swarm_bytes *fields)
{
    unsigned char head[5];
    swarm_number(head, fields->size + 1);
    head[4] = (unsigned char)kind;
    fwrite(head, 1, 5, to_swarm);
    if (fields->size)
        fwrite(fields->data, 1, fields->size, to_swarm);
    fflush(to_swarm);
}

/* The folder of this call, empty at first: files for swarm_output_file belong there. */
static inline const char *swarm_folder(const swarm_call *call) { return call->fields[2]; }

static inline int swarm_outputs_wanted(const swarm_call *call) { return atoi(call->fields[1]); }

static inline size_t swarm_argument_count(const swarm_call *call) { return call->count - 3; }

/* The path of an argument that is a file or a directory, to be read only; NULL when it is in memory. */
static inline const char *swarm_argument_path(const swarm_call *call, size_t number)
{
    return number < call->count - 3 && call->fields[number + 3][0] == 'p' ? call->fields[number + 3] + 1 : NULL;
}

/* Say why the call fails; what is printed to stderr is shown with it. */
static inline void swarm_fail(swarm_call *call, const char *message)
{
    call->answer.size = 0;
    call->has_failed = 1;
    swarm_add_field(&call->answer, 0, message, strlen(message));
}

/* The bytes of an argument, with a zero byte behind them; "" and a failed call when there is none. */
static inline const char *swarm_argument(swarm_call *call, size_t number, size_t *size)
{
    const char *path = swarm_argument_path(call, number);
    *size = 0;
    if (number >= call->count - 3) {
        swarm_fail(call, "an argument is missing");
        return "";
    }
    if (!path) {
        *size = call->sizes[number + 3] - 1;
        return call->fields[number + 3] + 1;
    }
    if (!call->loaded[number]) {
        swarm_bytes bytes = {NULL, 0, 0};
        char piece[65536];
        size_t got;
        FILE *file = fopen(path, "rb");
        if (!file) {
            swarm_fail(call, "an argument cannot be read");
            return "";
        }
        while ((got = fread(piece, 1, sizeof piece, file)) > 0)
            swarm_add(&bytes, piece, got);
        if (ferror(file)) {
            fclose(file);
            free(bytes.data);
            swarm_fail(call, "an argument cannot be read; if it is a directory, use swarm_argument_path");
            return "";
        }
        fclose(file);
        call->sizes[number + 3] = bytes.size;
        swarm_add(&bytes, "", 1);
        call->loaded[number] = bytes.data;
    }
    *size = call->sizes[number + 3];
    return call->loaded[number];
}

/* Return the next output, from memory or as a file (or directory) in the folder of the call. */
static inline void swarm_output(swarm_call *call, const void *data, size_t size)
{
    if (!call->has_failed)
        swarm_add_field(&call->answer, 'd', data, size);
}

static inline void swarm_output_file(swarm_call *call, const char *path)
{
    if (!call->has_failed)
        swarm_add_field(&call->answer, 'p', path, strlen(path));
}

/* Tell how far the call is: a fraction from 0 to 1, and a few words. */
static inline void swarm_progress(swarm_call *call, double fraction, const char *text)
{
    char number[32];
    swarm_bytes fields = {NULL, 0, 0};
    snprintf(number, sizeof number, "%.4f", fraction);
    swarm_add_field(&fields, 0, number, strlen(number));
    swarm_add_field(&fields, 0, text, strlen(text));
    swarm_send(call->to_swarm, SWARM_PROGRESS, &fields);
    free(fields.data);
}

/* Cut a frame into its fields and run the method that it names. */
static void swarm_answer(swarm_call *call, const swarm_method *methods, const char *frame, size_t size)
{
    for (size_t at = 1; at + 4 <= size;) {
        size_t length = swarm_number_at((const unsigned char *)frame + at);
        if (length > size - at - 4)
            break;
        call->fields = (char **)swarm_memory(call->fields, (call->count + 1) * sizeof *call->fields);
        call->sizes = (size_t *)swarm_memory(call->sizes, (call->count + 1) * sizeof *call->sizes);
        call->fields[call->count] = (char *)swarm_memory(NULL, length + 1);
        memcpy(call->fields[call->count], frame + at + 4, length);
        call->fields[call->count][length] = 0;
        call->sizes[call->count++] = length;
        at += 4 + length;
    }
    if (call->count < 3) {
        swarm_fail(call, "a call has at least three fields");
        return;
    }
    call->loaded = (char **)swarm_memory(NULL, call->count * sizeof *call->loaded);
    memset(call->loaded, 0, call->count * sizeof *call->loaded);
    while (methods->name && strcmp(methods->name, call->fields[0]))
        methods++;
    if (methods->name)
        methods->run(call);
    else
        swarm_fail(call, "there is no such method");
    for (size_t i = 0; i < call->count; i++) {
        free(call->loaded[i]);
        free(call->fields[i]);
    }
}

static FILE *swarm_open(const char *variable, const char *mode)
{
    char path[64];
    const char *descriptor = getenv(variable);
    snprintf(path, sizeof path, "/dev/fd/%s", descriptor ? descriptor : "none");
    return fopen(path, mode);
}

/* Answer calls until swarm has no more; `methods` ends with {NULL, NULL}. Returns the exit code. */
static inline int swarm_serve(const swarm_method *methods)
{
    FILE *from_swarm = swarm_open("SWARM_TASK_READ", "rb"), *to_swarm = swarm_open("SWARM_TASK_WRITE", "wb");
    unsigned char head[4];
    swarm_bytes hello = {NULL, 0, 0};
    if (!from_swarm || !to_swarm) {
        fputs("this program is an executor for swarm: name it in swarm.toml (docs/guide/external-executors.md)\n", stderr);
        return 2;
    }
    swarm_add_field(&hello, 0, "1", 1);
    swarm_send(to_swarm, SWARM_HELLO, &hello);
    free(hello.data);
    while (fread(head, 1, 4, from_swarm) == 4) {
        size_t size = swarm_number_at(head);
        char *frame = (char *)swarm_memory(NULL, size);
        swarm_call call;
        memset(&call, 0, sizeof call);
        call.to_swarm = to_swarm;
        if (fread(frame, 1, size, from_swarm) != size)
            break;
        if (size && frame[0] == SWARM_CALL) {
            swarm_answer(&call, methods, frame, size);
            fflush(NULL); /* what was printed comes before the answer */
            swarm_send(to_swarm, call.has_failed ? SWARM_FAILED : SWARM_RESULT, &call.answer);
        }
        free(call.fields);
        free(call.sizes);
        free(call.loaded);
        free(call.answer.data);
        free(frame);
    }
    return 0;
}

#endif
